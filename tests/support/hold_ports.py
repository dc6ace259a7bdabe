"""For shell scripts, as a coproc: prints free ports in one line, and holds them until its input ends.

usage: hold_ports.py COUNT
"""

import sys

from processes import free_ports

print(*free_ports(int(sys.argv[1])), flush=True)
sys.stdin.read()
