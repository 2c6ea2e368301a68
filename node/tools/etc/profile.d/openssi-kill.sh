# shellcheck shell=sh
# The shell's own kill sees one node: hand the PIDs of other nodes to /usr/bin/kill. Jobs and local PIDs stay the shell's.
if [ -e /run/ssi/pid-range ]; then
    # _openssi_is_remote WORD: true for the number of a process or group that is not here, and lies in another node's range
    _openssi_is_remote() {
        set -- "$1" "${1#-}"
        case $2 in '' | 0* | *[!0-9]* | ????????*) return 1 ;; esac
        [ "$2" -ge 32768 ] && [ "$2" -lt $((126 * 32768)) ] && ! [ -e "/proc/$1" ] || return 1
        IFS=' ' read -r _openssi_first _openssi_last _ 2>/dev/null </run/ssi/pid-range || return 1
        [ "$2" -lt "$_openssi_first" ] || [ "$2" -gt "$_openssi_last" ] || return 1
        ! command kill -s 0 -- "$1" 2>/dev/null
    }

    # _openssi_kill_each ARGUMENT...: kill for one operand at a time
    _openssi_kill_each() {
        _openssi_signal=TERM _openssi_sent='' _openssi_failed=''
        case $1 in
        --) ;;
        -s | -n) _openssi_signal=$2 && shift 2 ;;
        -s[A-Z0-9]* | -n[0-9]*) _openssi_signal=${1#-?} && shift ;;
        -*) _openssi_signal=${1#-} && shift ;;
        esac
        [ "${1:-}" != -- ] || shift
        # Without an operand the number stood for the signal: the shell says what is wrong.
        [ $# -gt 0 ] || { command kill -s "$_openssi_signal"; return $?; }
        case ${_openssi_signal#SIG} in # /usr/bin/kill counts from RTMIN only
        RTMAX) _openssi_signal=64 ;;
        RTMAX-[1-9] | RTMAX-1[0-9]) _openssi_signal=$((64 - ${_openssi_signal##*-})) ;;
        esac
        for _openssi_word; do
            if _openssi_is_remote "$_openssi_word"; then
                /usr/bin/kill --signal="$_openssi_signal" -- "$_openssi_word"
            else
                command kill -s "$_openssi_signal" -- "$_openssi_word"
            fi && _openssi_sent=1 || _openssi_failed=1
        done
        # bash is content with one signal that was sent
        [ -z "$_openssi_failed" ] || [ -n "${BASH_VERSION:+$_openssi_sent}" ]
    }

    kill() {
        case ${1:-} in
        -[lL]*) ;;
        *)
            for _openssi_word; do
                _openssi_is_remote "$_openssi_word" || continue
                _openssi_kill_each "$@"
                return $? # without it a trap would get the status from before
            done
            ;;
        esac
        command kill "$@"
    }
fi
