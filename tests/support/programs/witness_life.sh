# shellcheck shell=sh
# For run_beside_witness(): keys made by hand, a replaced witness, a vote, and a second cluster.
node=/etc/corosync/qdevice/net/nssdb
witness=/etc/corosync/qnetd/nssdb

picture() { find /etc/corosync/qdevice -type f -exec sha256sum {} + | sort; }
fetch_nothing() {
    before=$(picture)
    fetch "$@" || true
    [ "$(picture)" = "$before" ]
}

fetch_nothing 127.0.0.1 dry
mv /usr/sbin/openssi-witness /srv
corosync-qdevice-net-certutil -i -c $witness/qnetd-cacert.crt >&2
fetch_nothing 192.0.2.1
fetch_nothing 127.0.0.1
{
    corosync-qdevice-net-certutil -r -n openssi
    corosync-qnetd-certutil -s -c $node/qdevice-net-node.crq -n openssi
    corosync-qdevice-net-certutil -M -c $witness/cluster-openssi.crt
} >&2
fetch_nothing 127.0.0.1
fetch_nothing 192.0.2.1

mv /srv/openssi-witness /usr/sbin
rm -r $witness
corosync-qnetd-certutil -i >&2
echo nonsense | openssi-witness sign 2>&1 || true
mv /root/.ssh/authorized_keys /srv
echo root:secret | chpasswd
# shellcheck disable=SC2094 # the password is typed once, after the prompt
{
    until grep -qs password: /tmp/terminal; do sleep 0.1; done
    echo secret
} | script -qec 'python3 /srv/fetch_keys.py 127.0.0.1' /dev/null >/tmp/terminal
tail -n 1 /tmp/terminal
mv /srv/authorized_keys /root/.ssh

openssi-witness 2>&1 || true
$QNETD >&2 &
until openssi-witness; do sleep 0.1; done
corosync-qnetd-tool -s | grep TLS
cat >/etc/corosync/corosync.conf <<END
totem {
    version: 2
    cluster_name: openssi
    transport: udpu
}
system {
    sched_rr: no
    move_to_root_cgroup: no
}
quorum {
    provider: corosync_votequorum
    device {
        model: net
        votes: 1
        net {
            host: 127.0.0.1
            algorithm: ffsplit
            tls: required
        }
    }
}
nodelist {
    node {
        nodeid: 1
        ring0_addr: 127.0.0.1
    }
    node {
        nodeid: 2
        ring0_addr: 127.0.0.2
    }
}
END
mkdir -p /run/corosync-qdevice
corosync -f >&2 &
until corosync-cmapctl -g totem.cluster_name >&2; do
    kill -0 $!
    sleep 0.1
done
corosync-qdevice -f >&2 &
until openssi-witness | grep 'has the vote'; do
    kill -0 $!
    sleep 0.1
done
fetch_nothing 127.0.0.9

rm -r $node
fetch_nothing 127.0.0.1
