#!/bin/sh
# Run in a chroot that is a cluster's first node, in namespaces of its own: two nodes on one root, as in a cluster, node 2 in a
# network namespace with an sshd of its own. Prints NAME=STATUS:OUTPUT for each question of the test.
set -eu
tell() {
    name=$1
    shift
    code=0
    out=$("$@" 2>/tmp/err </dev/null) || code=$?
    printf '%s=%s:%s\n' "$name" "$code" "$(echo "$out" | tr '\n' ' ' | sed 's/ $//')"
    sed "s/^/$name: /" /tmp/err >&2
}

mkdir -p /run/sshd /run/ssi
ip link add eth1 type veth peer name eth2
ip link add out1 type veth peer name out2
# the second node: a process that does nothing else holds its network and its mounts
unshare --net --ipc --mount --propagation unchanged sleep 7200 &
other=$!
two() { nsenter --target "$other" --net --ipc --mount --root --wd "$@"; }
until [ "$(readlink "/proc/$other/ns/mnt")" != "$(readlink /proc/self/ns/mnt)" ]; do sleep 0.1; done
ip link set eth2 netns "$other"
ip link set out2 netns "$other"
ip address add 10.0.0.1/24 dev eth1
ip address add 10.9.9.1/24 dev out1
two ip address add 10.0.0.2/24 dev eth2
two ip address add 10.9.9.2/24 dev out2
for card in lo eth1 out1; do ip link set "$card" up; done
for card in lo eth2 out2; do two ip link set "$card" up; done
chmod 755 /run/ssi
systemd-tmpfiles --create /usr/lib/tmpfiles.d/openssi.conf
echo 3 >/run/ssi/nodenum
echo init >/run/ssi/role
# as the root's table has it: the init node is node 3 with 10.0.0.1
useradd --create-home --shell /bin/sh alice
useradd --create-home --shell /bin/sh bob
install -d -m 700 /run/two/connections
echo 2 >/run/two/nodenum
echo node >/run/two/role
two mount --bind /run/two /run/ssi
two /usr/sbin/sshd -E /tmp/sshd.log -o PidFile=/run/sshd-two.pid
/usr/sbin/sshd -E /tmp/sshd-init.log -o PidFile=/run/sshd-init.pid
# sshd writes its number once it listens
until [ -s /run/sshd-two.pid ] && [ -s /run/sshd-init.pid ]; do sleep 0.1; done

# A call keeps the caller's user, directory, environment and terminal, for root and for a user: run as that user.
cat >/rows.sh <<'EOT'
case $1 in
directory) cd /var/tmp && onnode 2 pwd ;;
environment)
    GIVEN="two
lines 'quoted' \$x" PATH=$PATH:/of/mine LANG=C.UTF-8 BIG=$(head -c 120000 /dev/zero | tr '\0' y)
    export GIVEN PATH LANG BIG
    onnode 2 sh -c 'echo "$GIVEN;${PATH##*:};$LANG;${#BIG}"' | tr '\n' '/'
    ;;
input) printf through | onnode 2 sh -c 'cat; echo " and out"' ;;
status) onnode 2 sh -c 'exit 7' ;;
terminal)
    # into a file: what comes from a terminal has its echo in it, and script(1) types the end of its own input there
    answer=$(mktemp)
    code=0
    TERM=vt100 script --quiet --return --command "onnode 2 sh -c 'test -t 0 && test -t 1 && echo \$TERM >$answer'" /dev/null >/dev/null || code=$?
    cat "$answer"
    rm "$answer"
    exit "$code"
    ;;
signal)
    ready=$(mktemp -u)
    mkfifo "$ready"
    onnode 2 sh -c 'trap "echo got it; exit 42" TERM; echo >"$1"; while :; do sleep 0.1; done' sh "$ready" &
    call=$!
    cat "$ready" >/dev/null
    kill -TERM "$call"
    wait "$call"
    code=$?
    rm "$ready"
    exit "$code"
    ;;
esac
EOT
for who in root alice; do
    tell "$who" runuser -u "$who" -- onnode 2 id -un
    for row in directory environment input status terminal signal; do
        tell "${who}_$row" runuser -u "$who" -- sh /rows.sh "$row"
    done
done
tell namespace onnode 2 sh -c 'ip -4 -o address show | grep -c 10.0.0.2'

# The traces of a call that every user can read, on both nodes: their processes are in one /proc. The patterns don't find themselves.
visible() { cat /proc/[0-9]*/cmdline | tr '\0' '\n' | grep -c "$1"; }
for who in root alice; do
    mkfifo -m 666 /tmp/started /tmp/done
    # shellcheck disable=SC2016 # expanded there
    MY_SECRET=between-us runuser -u "$who" -- onnode 2 sh -c 'echo "words-of-it $MY_SECRET" >/tmp/started; cat /tmp/done' &
    call=$!
    tell "${who}_secret" cat /tmp/started
    tell "${who}_words_seen" visible 'words[-]of-it'
    tell "${who}_secret_seen" visible 'between[-]us'
    echo >/tmp/done
    wait "$call"
    rm /tmp/started /tmp/done
done

# A process that copies the mark of root's call before root's command has it gets no signal; root's command gets it.
cat >/decoys <<'EOT'
#!/bin/sh
mark=$(echo "$*" | grep -o 'OPENSSI_CALL=[^;]*;')
[ -z "$mark" ] || for who in bob root; do
    mkfifo -m 666 "/tmp/started-$who"
    runuser -u "$who" -- setsid --fork sh -c ": $mark echo \$\$ >/tmp/started-$who; exec 1>&- 2>&-; sleep 7200 & wait"
    cat "/tmp/started-$who" >"/tmp/decoy-$who"
done
exec ssh "$@"
EOT
chmod 755 /decoys
tell signal_past_decoys env OPENSSI_SSH=/decoys sh /rows.sh signal
tell decoy_of_bob_lives kill "$(cat /tmp/decoy-bob)"

bare='ssh -o BatchMode=yes -o PreferredAuthentications=hostbased -o HostbasedAuthentication=yes -o ControlPath=none'
# refused NAME COMMAND...: as tell, with its error messages
refused() {
    name=$1
    shift
    tell "$name" sh -c 'exec "$@" 2>&1' sh "$@"
}
# shellcheck disable=SC2086 # words
{
    tell bare_root $bare 10.0.0.2 id -un
    tell bare_alice runuser -u alice -- $bare 10.0.0.2 id -un
    refused alice_as_bob runuser -u alice -- $bare bob@10.0.0.2 id -un
    refused alice_as_root runuser -u alice -- $bare root@10.0.0.2 id -un
    refused root_as_bob $bare bob@10.0.0.2 id -un
    # on another network nobody is known, though the host's keys are the same
    bare="$bare -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=ERROR"
    tell bare_again $bare 10.0.0.2 id -un
    refused outside $bare 10.9.9.2 id -un
    refused outside_alice runuser -u alice -- $bare 10.9.9.2 id -un
}
tell alice_keysign runuser -u alice -- sh -c 'echo forged | /usr/lib/openssh/ssh-keysign'
for secret in /cluster/etc/serf-key /etc/ssh/ssh_host_ed25519_key /etc/ssh/ssh_host_rsa_key; do
    tell "reads_${secret##*/}" runuser -u alice -- cat "$secret"
done
tell steals_connection runuser -u alice -- ls /run/ssi/connections
tell fills_run runuser -u alice -- find /run/ssi -writable
tell bob runuser -u bob -- onnode 2 id -un

# Load levelling. A job ends when all have begun, so that six run at once however fast the machine is.
guests=/sys/fs/cgroup/openssi-guests.service
mkdir -p /run/openssi-loadlevel /run/two-loadlevel /run/two-guests /srv/work $guests
two mount --bind /run/two-loadlevel /run/openssi-loadlevel
two mount --bind /run/two-guests $guests
daemons=
for daemon in exchange-loads loadlevel/place-programs; do
    # in whichever control group this runs, the daemon takes it for the topmost one, that of no service
    unshare --cgroup "/usr/lib/openssi/$daemon" &
    daemons="$daemons $!"
    two unshare --cgroup "/usr/lib/openssi/$daemon" &
    daemons="$daemons $!"
done
until [ -e /run/openssi-loadlevel/"=$(readlink /proc/self/ns/net)" ] && [ "$(loads | wc -l)" = 2 ]; do sleep 0.1; done
ln /bin/bash /bin/bash-ll
cat >/srv/work/compile <<'EOT'
#!/bin/sh
read -r node </run/ssi/nodenum
echo "$1 $node $(pwd) $GIVEN $(umask) $(ulimit -n) $(nice)" >>began
until [ "$(wc -l <began)" -ge 6 ]; do sleep 0.1; done
exec python3 -c 'import py_compile, sys; py_compile.compile(sys.argv[1], sys.argv[2], invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH)' "$1" "$2"
EOT
chmod 755 /srv/work/compile
printf 'all: 1.pyc 2.pyc 3.pyc 4.pyc 5.pyc 6.pyc\n%%.pyc: %%.py\n\t./compile $< $@\n' >/srv/work/Makefile
for module in 1 2 3 4 5 6; do echo "print($module)" >"/srv/work/$module.py"; done
chown -R alice /srv/work
# a connection is kept open for those who have logged in
install -d -m 700 -o alice "/run/user/$(id -u alice)"
cat >/levelled.sh <<'EOT'
cd /srv/work && rm -f began ./*.pyc
umask 027 && ulimit -S -n 500 && GIVEN=mine nice -n 3 "$1" -c 'make -j6' >/dev/null && cat ./*.pyc | sha256sum
EOT
for shell in bash bash-ll; do
    tell "make_$shell" runuser -u alice -- sh /levelled.sh "$shell"
    tell "nodes_$shell" sh -c 'cut -d " " -f 2 /srv/work/began | sort | uniq -c | tr -s " "'
    tell "kept_$shell" sh -c 'cut -d " " -f 3- /srv/work/began | sort -u'
done
# plain files here
tell guest sh -c "cat /run/two-guests/user-$(id -u alice)/job-*/cgroup.procs | grep -cx '[1-9][0-9]*'"
# shellcheck disable=SC2086 # numbers
kill $daemons
cat >/srv/work/where <<'EOT'
#!/bin/sh
read -r node </run/ssi/nodenum
printf '%s:%s:%s,%s\n' "$node" "$OPENSSI_LOADLEVEL" "$1" "$2"
EOT
chmod 755 /srv/work/where
cd /srv/work
tell exec_functions env OPENSSI_LOADLEVEL=1 python3 /exec_functions.py
cd /

# packages: a script of the package records where it ran
mkdir -p /planted/DEBIAN
cat >/planted/DEBIAN/control <<EOT
Package: planted
Version: 1
Architecture: all
Maintainer: Nobody <nobody@example.org>
Description: planted
EOT
printf '#!/bin/sh\ncat /run/ssi/role >/planted-on\n' >/planted/DEBIAN/postinst
chmod 755 /planted /planted/DEBIAN /planted/DEBIAN/postinst
dpkg-deb --root-owner-group --build /planted /planted.deb >/dev/null
tell dpkg_refused onnode 2 /usr/bin/dpkg --install /planted.deb
tell nothing_ran cat /planted-on
tell dpkg_question onnode 2 dpkg --status planted
tell dpkg onnode 2 dpkg --install /planted.deb
tell ran_on cat /planted-on
rm -f /planted-on
tell apt onnode 2 apt-get --quiet=2 install --reinstall /planted.deb
tell ran_again_on cat /planted-on
kill "$(cat /run/sshd-two.pid)" "$(cat /run/sshd-init.pid)" "$other"
