# shellcheck shell=sh
# Lets the scripts in /usr/libexec/dabbawal read single settings from a node's configuration file. Only the daemon validates the file.

# setting NAME OPTION: prints the value without quotes or comment; fails if no line of the node's file gives one.
setting() {
  LC_ALL=C sed -nE "1s/^\xef\xbb\xbf//; s/\r\$//; s/\xc2\xa0/ /g; s/^[[:blank:]]*$2[[:blank:]]*=[[:blank:]]*//p" "/etc/dabbawal/$1.conf" |
    LC_ALL=C sed -E "s/^\"([^\"]*)\".*/\1/; t; s/^'([^']*)'.*/\1/; t; s/[[:blank:]]+(#.*)?\$//" | grep -a -m 1 .
}
