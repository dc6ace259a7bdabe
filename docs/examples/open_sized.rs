//! Embeds dabbawal in a Rust program.
//!
//!     rustc --edition 2021 open_sized.rs && ./open_sized DIR MEMORY_MIB
//!
//! Call the `_sized` functions. Rust does not see the header's macros, so `dw_open` would ignore
//! `memory_bytes`, `tls`, `archive` and every other option after `log_arg`.
use std::error::Error;
use std::ffi::{c_void, CStr, CString};
use std::mem::{size_of, MaybeUninit};
use std::os::raw::{c_char, c_int};
use std::ptr::{null, null_mut};

/// `dw_options` as far as this program needs it; the library uses the defaults for the later fields.
/// bindgen can generate this struct and the declarations below from dabbawal.h.
#[repr(C)]
struct Options {
    role: c_int,
    node_id: u64,
    region: *const c_char,
    listen: *const c_char,
    primary: *const c_char,
    mode: c_int,
    ack: c_int,
    acks: u32,
    ack_timeout_ms: u32,
    durability: c_int,
    sync_interval_ms: u32,
    segment_bytes: u64,
    retain_bytes: u64,
    retain_ms: u64,
    block_cache_bytes: u64,
    memtable_bytes: u64,
    zstd_level: c_int,
    heartbeat_ms: u32,
    peer_timeout_ms: u32,
    repair_from: *const c_char,
    peers: *const c_char,
    stay_follower: c_int,
    client_address: *const c_char,
    auto_rejoin: c_int,
    priority: u32,
    scrub_bytes_per_s: u64,
    scrub_interval_ms: u64,
    log: Option<unsafe extern "C" fn(*mut c_void, c_int, *const c_char)>,
    log_arg: *mut c_void,
    record_cache_bytes: u64,
    token_ms: u64,
    token_bytes: u64,
    evict: c_int,
    max_bytes: u64,
    max_bytes_prefix: *const c_char,
    tls: c_int,
    tls_dir: *const c_char,
    tls_cert: *const c_char,
    tls_key: *const c_char,
    tls_ca: *const c_char,
    tls_crl: *const c_char,
    tls_nodes: *const c_char,
    may_follow: Option<unsafe extern "C" fn(*mut c_void, *const c_char) -> c_int>,
    may_follow_arg: *mut c_void,
    archive: *const c_char,
    archive_ms: u64,
    apply_delay_ms: u64,
    name: *const c_char,
    memory_bytes: u64,
}

#[repr(C)]
struct Value {
    data: *const u8,
    size: usize,
    owner: *mut c_void,
}

type Engine = *mut c_void;

#[link(name = "dabbawal")]
extern "C" {
    fn dw_options_init_sized(options: *mut Options, size: usize);
    fn dw_open_sized(dir: *const c_char, options: *const Options, size: usize, db: *mut Engine) -> c_int;
    fn dw_close(db: Engine) -> c_int;
    fn dw_put(db: Engine, how: *const c_void, key: *const u8, klen: usize, val: *const u8, vlen: usize, lsn: *mut u64) -> c_int;
    fn dw_get(db: Engine, how: *const c_void, key: *const u8, klen: usize, value: *mut Value) -> c_int;
    fn dw_value_release(value: *mut Value);
    fn dw_rc_name(rc: c_int) -> *const c_char;
    fn dw_last_error() -> *const c_char;
}

/// Call it on the thread that got `rc`, because the error message belongs to the thread.
fn check(rc: c_int) -> Result<(), String> {
    if rc == 0 {
        return Ok(());
    }
    let (name, detail) = unsafe { (CStr::from_ptr(dw_rc_name(rc)), CStr::from_ptr(dw_last_error())) };
    Err(format!("{}: {}", name.to_string_lossy(), detail.to_string_lossy()))
}

unsafe fn write_and_read(db: Engine) -> Result<String, String> {
    let (key, city) = (b"city", b"Mumbai");
    check(dw_put(db, null(), key.as_ptr(), key.len(), city.as_ptr(), city.len(), null_mut()))?;
    let mut value = Value { data: null(), size: 0, owner: null_mut() };
    check(dw_get(db, null(), key.as_ptr(), key.len(), &mut value))?;
    let text = String::from_utf8_lossy(std::slice::from_raw_parts(value.data, value.size)).into_owned();
    dw_value_release(&mut value);
    Ok(text)
}

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    if args.len() != 3 {
        return Err("usage: open_sized DIR MEMORY_MIB".into());
    }
    let (dir, memory_mib) = (CString::new(args[1].as_str())?, args[2].parse::<u32>()?);
    unsafe {
        let mut options = MaybeUninit::<Options>::uninit();
        dw_options_init_sized(options.as_mut_ptr(), size_of::<Options>());
        let mut options = options.assume_init();
        options.memory_bytes = u64::from(memory_mib) << 20;

        let mut db = null_mut();
        check(dw_open_sized(dir.as_ptr(), &options, size_of::<Options>(), &mut db))?;
        let city = write_and_read(db);
        check(dw_close(db))?;
        println!("{}", city?);
    }
    Ok(())
}
