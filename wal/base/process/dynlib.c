/* See dynlib.h. */
#include "wal/base/process/dynlib.h"

#include <dlfcn.h>
#include <pthread.h>
#include <string.h>

#include "wal/base/status.h"
#include "wal/base/thread.h"

static pthread_mutex_t loading = PTHREAD_MUTEX_INITIALIZER;

static int load(const struct dynlib *l, const char *needed_by) {
  void *handle = dlopen(l->file, RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE);
  if (!handle)
    return dw_fail(DW_UNSUPPORTED, "%s needs %s (Debian's package %s), which can't be loaded: %s", needed_by, l->file,
                   l->package, dlerror());
  for (const struct dynlib_function *f = l->functions; f->name; f++) {
    void *address = dlsym(handle, f->name);
    if (!address) {
      dlclose(handle);
      return dw_fail(DW_UNSUPPORTED,
                     "%s needs a newer %s (Debian's package %s): the installed version lacks the function %s",
                     needed_by, l->file, l->package, f->name);
    }
    memcpy(f->pointer, &address, sizeof address);
  }
  return l->begin ? l->begin() : DW_OK;
}

int dynlib_load(struct dynlib *l) {
  return dynlib_load_for(l, l->needed_by);
}

int dynlib_load_for(struct dynlib *l, const char *needed_by) {
  if (atomic_load_explicit(&l->loaded, memory_order_acquire)) return DW_OK;
  sigset_t before;
  signals_block(&before); /* a library may start threads as it is loaded */
  pthread_mutex_lock(&loading);
  const int rc = atomic_load(&l->loaded) ? DW_OK : load(l, needed_by);
  if (rc == DW_OK) atomic_store(&l->loaded, true);
  pthread_mutex_unlock(&loading);
  signals_restore(&before);
  return rc;
}
