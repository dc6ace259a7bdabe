/* The module dabbawal._fast_get: Engine.get without options, for which a call through ctypes is too slow.
 *
 * It handles only a value that is found and a key that is missing. For anything else it returns NotImplemented, and
 * the Python code repeats the call and reports the error. The Python code has loaded the library, and passes in the
 * addresses of its functions. The GIL protects the fields of a reader. */
#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <unistd.h>

#include <dabbawal.h>

struct reader {
  PyObject ob_base;
  dw_engine *engine; /* NULL after stop() */
  __typeof__(&dw_get) get;
  __typeof__(&dw_value_release) release;
  size_t calls; /* that are running without the GIL */
};

static int reader_init(PyObject *self, PyObject *args, PyObject *keywords) {
  struct reader *r = (struct reader *)self;
  PyObject *engine, *get, *release;
  (void)keywords;
  if (!PyArg_ParseTuple(args, "OOO", &engine, &get, &release)) return -1;
  r->engine = PyLong_AsVoidPtr(engine);
  r->get = (__typeof__(r->get))PyLong_AsVoidPtr(get);
  r->release = (__typeof__(r->release))PyLong_AsVoidPtr(release);
  return PyErr_Occurred() ? -1 : 0;
}

static PyObject *reader_get(PyObject *self, PyObject *const *args, Py_ssize_t count) {
  struct reader *r = (struct reader *)self;
  dw_engine *engine = r->engine;
  const char *key;
  Py_ssize_t size;
  if (!engine || count != 2) Py_RETURN_NOTIMPLEMENTED;
  if (PyBytes_Check(args[0])) {
    key = PyBytes_AS_STRING(args[0]);
    size = PyBytes_GET_SIZE(args[0]);
  } else if (PyUnicode_Check(args[0])) {
    key = PyUnicode_AsUTF8AndSize(args[0], &size);
    if (!key) return NULL;
  } else {
    Py_RETURN_NOTIMPLEMENTED;
  }

  dw_value value;
  r->calls++;
  PyThreadState *thread = PyEval_SaveThread(); /* the read may wait for the disk */
  const int rc = r->get(engine, NULL, key, (size_t)size, &value);
  PyEval_RestoreThread(thread);
  r->calls--;

  if (rc == DW_NOT_FOUND) {
    Py_INCREF(args[1]);
    return args[1];
  }
  if (rc != DW_OK) Py_RETURN_NOTIMPLEMENTED;
  PyObject *result = PyBytes_FromStringAndSize(value.data, (Py_ssize_t)value.size);
  r->release(&value);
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
    .ob_base = PyVarObject_HEAD_INIT(NULL, 0).tp_name = "dabbawal._fast_get.Reader",
    .tp_doc = "Reader(engine, dw_get, dw_value_release), all given as addresses",
    .tp_basicsize = sizeof(struct reader),
    .tp_flags = Py_TPFLAGS_DEFAULT,
    .tp_new = PyType_GenericNew,
    .tp_init = reader_init,
    .tp_methods = methods,
};

static PyModuleDef definition = {.m_base = PyModuleDef_HEAD_INIT, .m_name = "dabbawal._fast_get", .m_size = -1};

PyMODINIT_FUNC PyInit__fast_get(void) {
  PyObject *module = PyModule_Create(&definition);
  if (module && PyModule_AddType(module, &reader_type) < 0) Py_CLEAR(module);
  return module;
}
