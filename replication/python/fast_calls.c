/* The module dabbawal._fast_calls: Engine.get without options, and the loops over many keys. A call through ctypes for
 * each key would be too slow. The package also works without this module.
 *
 * The Python code has loaded the library, and passes the addresses of its functions to bind(). It also reports all
 * errors. Except for a Reader, it holds the locks that keep the C objects alive. */
#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <unistd.h>

#include <dabbawal.h>

/* clang-format off */
#define LIBRARY_FUNCTIONS(X) \
  X(dw_get) X(dw_get_many) X(dw_value_release) X(dw_batch_put) X(dw_batch_delete) \
  X(dw_iter_next) X(dw_iter_prev) X(dw_iter_key) X(dw_iter_value)
#define DECLARE(name) __typeof__(name) *name;
static struct { LIBRARY_FUNCTIONS(DECLARE) } library;
/* clang-format on */

static void *address_from(PyObject *lookup, const char *name) {
  PyObject *number = PyObject_CallFunction(lookup, "s", name);
  void *address = number ? PyLong_AsVoidPtr(number) : NULL;
  Py_XDECREF(number);
  return address;
}

static PyObject *bind_library(PyObject *module, PyObject *lookup) {
  (void)module;
#define BIND(name)                                                                                                     \
  if (!(library.name = (__typeof__(&name))address_from(lookup, #name))) return NULL;
  LIBRARY_FUNCTIONS(BIND)
  Py_RETURN_NONE;
}

/* Returns NULL without an exception if the object is neither bytes nor str. */
static const char *text_of(PyObject *object, Py_ssize_t *size) {
  if (PyUnicode_Check(object)) return PyUnicode_AsUTF8AndSize(object, size);
  if (!PyBytes_Check(object)) return NULL;
  *size = PyBytes_GET_SIZE(object);
  return PyBytes_AS_STRING(object);
}

/* ---- get_many ------------------------------------------------------------------------------------ */

/* Releases all values, also if it fails. */
static PyObject *take_values(dw_value *values, const int *rcs, Py_ssize_t n) {
  PyObject *list = PyList_New(n);
  for (Py_ssize_t i = 0; i < n; i++) {
    if (list) {
      PyObject *item =
          rcs[i] ? Py_BuildValue("") : PyBytes_FromStringAndSize(values[i].data, (Py_ssize_t)values[i].size);
      if (item)
        PyList_SET_ITEM(list, i, item);
      else
        Py_CLEAR(list);
    }
    library.dw_value_release(&values[i]);
  }
  return list;
}

static PyObject *get_many(PyObject *module, PyObject *args) {
  unsigned long long engine, options;
  PyObject *keys;
  (void)module;
  if (!PyArg_ParseTuple(args, "KKO!", &engine, &options, &PyTuple_Type, &keys)) return NULL;
  const Py_ssize_t n = PyTuple_GET_SIZE(keys);
  dw_value *values = PyMem_Calloc((size_t)n, sizeof *values + sizeof(void *) + sizeof(size_t) + sizeof(int));
  if (!values) return PyErr_NoMemory();
  const void **names = (const void **)(values + n);
  size_t *sizes = (size_t *)(names + n);
  int *rcs = (int *)(sizes + n);
  Py_ssize_t i = 0, size = 0;
  for (; i < n && (names[i] = text_of(PyTuple_GET_ITEM(keys, i), &size)); i++) sizes[i] = (size_t)size;
  PyObject *result = NULL;
  if (i == n) {
    PyThreadState *thread = PyEval_SaveThread();
    const int rc = library.dw_get_many((dw_engine *)(uintptr_t)engine, (dw_read_options *)(uintptr_t)options, (size_t)n,
                                       names, sizes, values, rcs);
    PyEval_RestoreThread(thread);
    for (i = 0; i < n && rcs[i] != DW_WRONG_TYPE;) i++;
    result = Py_BuildValue("iNn", rc, take_values(values, rcs, rc ? 0 : n), i);
  }
  PyMem_Free(values);
  if (result || PyErr_Occurred()) return result;
  Py_RETURN_NONE;
}

/* ---- scans --------------------------------------------------------------------------------------- */

#define SCAN_RECORDS 512
#define SCAN_BYTES 131072u

/* The records of one call. The last one may have been too large to copy, and then points into the iterator. */
struct scan {
  size_t count;
  struct {
    const char *key, *value;
    size_t key_size, value_size;
  } records[SCAN_RECORDS];
  char bytes[SCAN_BYTES];
};

static void read_ahead(struct scan *s, dw_iter *it, void (*move)(dw_iter *), size_t limit) {
  size_t used = 0, key_size, value_size;
  for (s->count = 0; s->count < limit && s->count < SCAN_RECORDS;) {
    move(it);
    const char *key = library.dw_iter_key(it, &key_size);
    if (!key) return;
    const char *value = library.dw_iter_value(it, &value_size);
    const int fits = key_size + value_size <= SCAN_BYTES - used;
    if (fits) {
      key = memcpy(s->bytes + used, key, key_size);
      if (value_size) value = memcpy(s->bytes + used + key_size, value, value_size);
      used += key_size + value_size;
    }
    s->records[s->count++] = (__typeof__(s->records[0])){key, value, key_size, value_size};
    if (!fits) return;
  }
}

static PyObject *record_at(const struct scan *s, size_t i) {
  PyObject *key = PyBytes_FromStringAndSize(s->records[i].key, (Py_ssize_t)s->records[i].key_size);
  PyObject *value = key ? PyBytes_FromStringAndSize(s->records[i].value, (Py_ssize_t)s->records[i].value_size) : NULL;
  PyObject *record = value ? PyTuple_New(2) : NULL;
  if (!record) {
    Py_XDECREF(key);
    Py_XDECREF(value);
    return NULL;
  }
  PyTuple_SET_ITEM(record, 0, key);
  PyTuple_SET_ITEM(record, 1, value);
  PyObject_GC_UnTrack(record); /* bytes cannot be part of a cycle */
  return record;
}

static PyObject *scan(PyObject *module, PyObject *args) {
  unsigned long long it, limit;
  int reverse;
  (void)module;
  if (!PyArg_ParseTuple(args, "KpK", &it, &reverse, &limit)) return NULL;
  struct scan *s = PyMem_Malloc(sizeof *s);
  if (!s) return PyErr_NoMemory();
  PyThreadState *thread = PyEval_SaveThread(); /* a move may wait for the disk */
  read_ahead(s, (dw_iter *)(uintptr_t)it, reverse ? library.dw_iter_prev : library.dw_iter_next, limit);
  PyEval_RestoreThread(thread);
  PyObject *list = PyList_New((Py_ssize_t)s->count);
  for (size_t i = 0; list && i < s->count; i++) {
    PyObject *record = record_at(s, i);
    if (record)
      PyList_SET_ITEM(list, (Py_ssize_t)i, record);
    else
      Py_CLEAR(list);
  }
  PyMem_Free(s);
  return list;
}

/* ---- batches ------------------------------------------------------------------------------------- */

static PyObject *fill_batch(PyObject *module, PyObject *args) {
  unsigned long long address;
  PyObject *operations;
  Py_ssize_t i;
  int rc = DW_OK;
  (void)module;
  if (!PyArg_ParseTuple(args, "KO!n", &address, &PyList_Type, &operations, &i)) return NULL;
  dw_batch *batch = (dw_batch *)(uintptr_t)address;
  for (; rc == DW_OK && i < PyList_GET_SIZE(operations); i++) {
    PyObject *pair = PyList_GET_ITEM(operations, i);
    if (!PyTuple_Check(pair) || PyTuple_GET_SIZE(pair) != 2 || !PyBytes_Check(PyTuple_GET_ITEM(pair, 0))) break;
    PyObject *key = PyTuple_GET_ITEM(pair, 0), *value = PyTuple_GET_ITEM(pair, 1);
    const size_t key_size = (size_t)PyBytes_GET_SIZE(key);
    rc = PyBytes_Check(value) ? library.dw_batch_put(batch, PyBytes_AS_STRING(key), key_size, PyBytes_AS_STRING(value),
                                                     (size_t)PyBytes_GET_SIZE(value))
                              : library.dw_batch_delete(batch, PyBytes_AS_STRING(key), key_size);
  }
  return Py_BuildValue("in", rc, i);
}

/* ---- single gets --------------------------------------------------------------------------------- */

/* It handles only a value that is found and a key that is missing. For anything else it returns NotImplemented, and the
 * Python code repeats the call. The GIL protects its fields. */
struct reader {
  PyObject ob_base;
  dw_engine *engine; /* NULL after stop() */
  size_t calls;      /* that are running without the GIL */
};

static int reader_init(PyObject *self, PyObject *args, PyObject *keywords) {
  unsigned long long engine;
  (void)keywords;
  if (!PyArg_ParseTuple(args, "K", &engine)) return -1;
  ((struct reader *)self)->engine = (dw_engine *)(uintptr_t)engine;
  return 0;
}

static PyObject *reader_get(PyObject *self, PyObject *const *args, Py_ssize_t count) {
  struct reader *r = (struct reader *)self;
  dw_engine *engine = r->engine;
  Py_ssize_t size;
  if (!engine || count != 2) Py_RETURN_NOTIMPLEMENTED;
  const char *key = text_of(args[0], &size);
  if (!key && PyErr_Occurred()) return NULL;
  if (!key) Py_RETURN_NOTIMPLEMENTED;

  dw_value value;
  r->calls++;
  PyThreadState *thread = PyEval_SaveThread(); /* the read may wait for the disk */
  const int rc = library.dw_get(engine, NULL, key, (size_t)size, &value);
  PyEval_RestoreThread(thread);
  r->calls--;

  if (rc == DW_NOT_FOUND) {
    Py_INCREF(args[1]);
    return args[1];
  }
  if (rc != DW_OK) Py_RETURN_NOTIMPLEMENTED;
  PyObject *result = PyBytes_FromStringAndSize(value.data, (Py_ssize_t)value.size);
  library.dw_value_release(&value);
  return result;
}

static PyObject *reader_stop(PyObject *self, PyObject *unused) {
  struct reader *r = (struct reader *)self;
  (void)unused;
  r->engine = NULL;
  while (r->calls) {
    PyThreadState *thread = PyEval_SaveThread();
    usleep(100);
    PyEval_RestoreThread(thread);
  }
  Py_RETURN_NONE;
}

static PyMethodDef methods[] = {
    {"get", (PyCFunction)(void (*)(void))reader_get, METH_FASTCALL, "get(key, default)"},
    {"stop", reader_stop, METH_NOARGS, "Refuses further calls, and waits for those that are running."},
    {NULL, NULL, 0, NULL},
};

static PyTypeObject reader_type = {
    .ob_base = PyVarObject_HEAD_INIT(NULL, 0).tp_name = "dabbawal._fast_calls.Reader",
    .tp_doc = "Reader(address of the engine)",
    .tp_basicsize = sizeof(struct reader),
    .tp_flags = Py_TPFLAGS_DEFAULT,
    .tp_new = PyType_GenericNew,
    .tp_init = reader_init,
    .tp_methods = methods,
};

static PyMethodDef functions[] = {
    {"bind", bind_library, METH_O, "bind(lookup), where lookup(name) returns the address of a function"},
    {"get_many", get_many, METH_VARARGS,
     "get_many(engine, options, keys) returns the code, the values and the index of the first collection or the end. "
     "It returns None if a key is neither bytes nor str."},
    {"scan", scan, METH_VARARGS, "scan(iterator, reverse, limit) moves and returns the records, or none at the end."},
    {"fill_batch", fill_batch, METH_VARARGS,
     "fill_batch(batch, operations, index) adds consecutive puts and deletes, and returns the code and the next "
     "index."},
    {NULL, NULL, 0, NULL},
};

static PyModuleDef definition = {
    .m_base = PyModuleDef_HEAD_INIT, .m_name = "dabbawal._fast_calls", .m_size = -1, .m_methods = functions};

PyMODINIT_FUNC PyInit__fast_calls(void) {
  PyObject *module = PyModule_Create(&definition);
  if (module && PyModule_AddType(module, &reader_type) < 0) Py_CLEAR(module);
  return module;
}
