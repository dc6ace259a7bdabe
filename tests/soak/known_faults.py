"""Product faults that are not fixed yet. The soak avoids or tolerates each, unless --with-fault names it.

Whoever fixes one deletes its line here, and the test for its name in this folder. A step with such a name is then scheduled.
"""

KNOWN_FAULTS = {
    "erased-values-in-feed": "a feed that reads from the archive shows erased values",
    "erasure-misses-backups-before-restore": "backups from before a restore bring erased keys back",
    "master-rotation-strands-backups-before-restore": "backups from before a restore need a master key that was rotated out",
    "one-wrong-clock-empties-all-regions": "a region whose clocks are ahead expires the keys of all regions",
    "restored-home-pays-twice": "a home that has lost history takes writes before it has caught up",
}
