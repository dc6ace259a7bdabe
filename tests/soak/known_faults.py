"""Product faults that are not fixed yet. The soak avoids or tolerates each, unless --with-fault names it.

Whoever fixes one deletes its line here, and the test for its name in this folder. A step can be switched off by its name too.
"""

KNOWN_FAULTS = {}  # the name of each, and what goes wrong
