# shellcheck shell=sh
# Loading modules. mkinitrd has written modprobe's tables; the kernel calls modprobe by itself, for the driver of a PHY or a
# type of interface.

# Load modules, by names or aliases, with what they need.
load() {
    modprobe -a -q "$@" 2>&1 | while read -r line; do
        failure=${line#*"can't load module "}
        case $line in
        "$failure") say "$line" ;; # why, before the line that names the module
        *) complain "module ${failure%% *} does not load: ${failure#* }" ;;
        esac
    done
}

# Load the drivers of this image for all present devices, and for those that a driver makes; called again while devices appear.
load_for_devices() {
    # The kernel counts its events: without a new one there is no new device.
    read -r events </sys/kernel/uevent_seqnum
    [ "$events" != "$known_events" ] || return 0
    known_events=$events
    # Not the files named modalias: devices of the auxiliary bus have none.
    set +f
    # sort: each processor has the same long alias, and the known ones must fit into one argument.
    new_aliases=$(sed -n 's/^MODALIAS=//p' /sys/bus/*/devices/*/uevent 2>/dev/null | sort -u | grep -vxF "$known_aliases")
    set -f
    [ -n "$new_aliases" ] || return 0
    known_aliases="$known_aliases
$new_aliases"
    # shellcheck disable=SC2086 # a list
    load $new_aliases
    load_for_devices
}

# load_listed [EXCEPT]: load the listed modules that wait for no device, such as netconsole; that one needs the interconnect's address.
load_listed() {
    # shellcheck disable=SC2046 # a list
    load $(sed "${1:+s/\\<$1\\>//}" /lib/openssi/load)
}
