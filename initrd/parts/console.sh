# shellcheck shell=sh
# Messages on the console.

# They go through the kernel's log, and with it to every console and later to the journal.
say() { echo "<5>ssi: $*" >/dev/kmsg; }
complain() { echo "<3>ssi: error: $*" >/dev/kmsg; }

mount_kernel_filesystems() {
    mkdir -p /proc /sys /dev /run /tmp /root
    mount -t proc -o nosuid,noexec,nodev proc /proc
    mount -t sysfs -o nosuid,noexec,nodev sysfs /sys
    mount -t devtmpfs -o nosuid,mode=0755 devtmpfs /dev
    mount -t tmpfs -o nosuid,nodev,mode=0755,size=20% tmpfs /run
    # Without this the kernel drops lines that are written in quick succession.
    echo on >/proc/sys/kernel/printk_devkmsg
}

shell() {
    say "a shell on the console; 'exit' continues the boot"
    run_shell
}

# A USB keyboard appears late, or when somebody comes to use the shell.
run_shell() {
    while :; do
        load_for_devices
        sleep 1
    done &
    setsid cttyhack sh
    kill $!
}

rescue_shell() {
    say "ssi.rescue: the interconnect is up, nothing is mounted; 'exit' restarts"
    run_shell
    reboot -f
}

# For failures that only an administrator can repair: print them, offer a shell with ssi.debug, restart.
give_up() {
    complain "$*"
    if [ -n "$ssi_debug" ]; then
        shell
    else
        say "restarting in 30 s (ssi.debug offers a shell instead)"
        sleep 30
    fi
    reboot -f
    sleep 60
}

# try_again MESSAGE [FIRST], for failures that may be temporary: print that of attempt FIRST (1 to 10), and every tenth after it.
# With ssi.debug, print the very first, and open a shell after the third.
failures=0
try_again() {
    failures=$((failures + 1))
    first_shown=${2:-1}
    [ -z "$ssi_debug" ] || first_shown=1
    [ $(((failures - first_shown) % 10)) != 0 ] || complain "$* (attempt $failures; retrying)"
    if [ -n "$ssi_debug" ] && [ "$failures" = 3 ]; then shell; fi
    sleep 2
}
