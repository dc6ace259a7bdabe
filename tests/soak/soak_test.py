"""Runs the soak with a fixed seed and fixed steps, each once. Takes SOURCE_DIR BUILD_DIR SEED."""
# test: lua seconds=150 -- 13
# test: lua seconds=140 -- 2

import sys

import soak

STEPS = {
    "13": "upgrade,erase,rotate-keys,crash,crash-in-large-removal,crash-in-large-linked-write,replace-member,restore",
    "2": "full-disk,freeze,clock-jump,force-promotion,start-from-copy,change-policy,cut-off-shop,unlink,twin,migrate",
}
_, build, seed = sys.argv[1:]
if not soak.enter_own_mounts():
    print("skipped: no mount namespace")
    sys.exit()
sys.exit(soak.main(["--bin", build, "--seed", seed, "--only", STEPS[seed], "--patience", "300", "--samples", f"{build}/soak-{seed}.jsonl"]))
