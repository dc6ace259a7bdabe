// Embeds dabbawal in a Go program.
//
//	go build open_sized.go && ./open_sized DIR MEMORY_MIB
//
// Call the _sized functions. cgo does not see the header's macros, so C.dw_open would ignore
// memory_bytes, tls, archive and every other option after log_arg.
package main

// #cgo LDFLAGS: -ldabbawal
// #include <dabbawal.h>
// #include <stdlib.h>
import "C"

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"unsafe"
)

// call keeps the goroutine on one thread, because the error message belongs to the thread.
func call(function func() C.int) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if rc := function(); rc != C.DW_OK {
		return fmt.Errorf("%s: %s", C.GoString(C.dw_rc_name(rc)), C.GoString(C.dw_last_error()))
	}
	return nil
}

func run(dir string, memoryMiB uint64) (err error) {
	var options C.dw_options
	C.dw_options_init_sized(&options, C.sizeof_dw_options)
	options.memory_bytes = C.uint64_t(memoryMiB << 20)

	path := C.CString(dir)
	defer C.free(unsafe.Pointer(path))
	var db *C.dw_engine
	if err := call(func() C.int { return C.dw_open_sized(path, &options, C.sizeof_dw_options, &db) }); err != nil {
		return err
	}
	defer func() {
		if closeErr := call(func() C.int { return C.dw_close(db) }); err == nil {
			err = closeErr
		}
	}()

	key, city := []byte("city"), []byte("Mumbai")
	if err := call(func() C.int {
		return C.dw_put(db, nil, unsafe.Pointer(&key[0]), C.size_t(len(key)), unsafe.Pointer(&city[0]), C.size_t(len(city)), nil)
	}); err != nil {
		return err
	}
	var value C.dw_value
	if err := call(func() C.int { return C.dw_get(db, nil, unsafe.Pointer(&key[0]), C.size_t(len(key)), &value) }); err != nil {
		return err
	}
	defer C.dw_value_release(&value)
	fmt.Println(C.GoStringN(value.data, C.int(value.size)))
	return nil
}

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: open_sized DIR MEMORY_MIB")
		os.Exit(2)
	}
	memoryMiB, err := strconv.ParseUint(os.Args[2], 10, 32)
	if err == nil {
		err = run(os.Args[1], memoryMiB)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
