# The part of fence_power for Redfish (DMTF DSP0266).
# shellcheck shell=sh disable=SC2034,SC2154 # the agent's variables
case $address in http://* | https://*) system=$address ;; *) system=https://$address ;; esac
authority=${system#*://}
authority=${authority%%/*}
origin=${system%%://*}://$authority target=''
system=${system#"$origin"}
case $system in '' | / | /redfish | /redfish/ | /redfish/v1 | /redfish/v1/ | /redfish/v1/Systems | /redfish/v1/Systems/) system='' ;; esac

# locate REFERENCE: set url; refuse one that would take the password to another machine, or out of TLS.
locate() {
    case $1 in
    //*) set -- "${origin%%:*}:$1" ;;
    /*) url=$origin$1; return ;;
    *://*) ;;
    *) url=${url%/*}/$1; return ;;
    esac
    host=${authority%:*} place=${1#*://}
    place=${place%%/*}
    case $origin in https:*) usual=443 ;; *) usual=80 ;; esac
    url=$1
    [ "${1%%://*}://${place%:"$usual"}" != "${origin%:"$usual"}" ] || return 0
    case ${origin%%:*},${1%%:*},$place in
    *@*) ;;
    http,https,"$host" | http,https,"$host":*) origin=https://$place; return 0 ;;
    esac
    refused "redfish $address: refers to $1; the password is sent to $origin alone"
}

# values PATH: print the strings at that place of the last answer.
values() { printf '%s\n' "$strings" | awk -v path="$1" '$1 == path { sub(/^[^ ]* /, ""); print }'; }

# request REFERENCE [JSON]: GET, or POST that; set code and strings. The password is seen by nobody who looks at the processes.
request() {
    next=$1 code=''
    for hop in 1 2 3 4 5; do
        locate "$next" || return
        # A BMC's certificate is its own. Not --location: it would follow anywhere, and make a GET of a POST.
        answer=$(printf 'user = "%s"\n' "$(printf '%s' "$user:$password" | sed 's/[\\"]/\\&/g')" |
            curl --disable --config - --silent --insecure --globoff --noproxy '*' \
                --connect-timeout $(((answer_s + 1) / 2)) --max-time "$answer_s" \
                --header 'Accept: application/json' --header 'OData-Version: 4.0' \
                ${2:+--header 'Content-Type: application/json' --data "$2"} \
                --write-out '\n%{exitcode} %{http_code} %{size_request} %header{location}%{errormsg}' --url "$url" 2>&1)
        read -r status code sent next <<END
$(printf '%s\n' "$answer" | tail -n 1)
END
        case $status,$code,$sent in
        0,30[12378],*) [ "$code${2:+,}" != 303, ] || return 0 ;; # that one says where to see the result
        0,*) break ;;
        [0-9]*,0) silent "redfish $url: no answer (answer-s=$answer_s): $next"; return ;;
        [0-9]*) failed "redfish $url: no answer (answer-s=$answer_s): $next"; return ;;
        *) refused "redfish: $answer"; return ;;
        esac
    done
    strings=$(printf '%s\n' "$answer" | sed '$d' | awk -f "$parts/json-strings.awk")
    case $code in 2??) ;; *) explain ;; esac
}

explain() {
    said=$({ values /error/@Message.ExtendedInfo/Message; values /error/@Message.ExtendedInfo/MessageId; values /error/message; } | head -n 1)
    said="HTTP $code${said:+: $said}"
    case $code in
    401) refused "redfish $url: wrong user or password ($said)" ;;
    403) refused "redfish $url: user $user lacks the privilege ($said)" ;;
    404) refused "redfish $url: not found ($said)" ;;
    3??) refused "redfish $url: redirects without end ($said)" ;;
    *) failed "redfish $url: $said" ;;
    esac
}

discover() {
    request /redfish/v1/Systems || return
    # shellcheck disable=SC2046 # addresses have no spaces
    set -- $(values /Members/@odata.id) $(values /Members@odata.nextLink)
    case $# in
    0) failed "redfish $url: lists no system" ;;
    1) system=$1 ;;
    *) refused "redfish $address: has several systems; add the path of this node's to the address: $*" ;;
    esac
}

query() {
    [ -n "$system" ] || discover || return
    request "$system" || {
        [ "$code" != 404 ] || cause="$cause; give the BMC's address alone, and its system is discovered"
        return 1
    }
    state=$(values /PowerState | tr '[:upper:]' '[:lower:]')
    [ -n "$state" ] || failed "redfish $url: its answer has no PowerState" || return
    system=$url target=$(values '/Actions/#ComputerSystem.Reset/target')
    target=${target:-${system%/}/Actions/ComputerSystem.Reset}
    locate "$target" # status must not pass where fencing would fail
}

order() {
    [ -n "$target" ] || query || return
    case $1 in off) type=ForceOff ;; on) type=On ;; esac
    request "$target" "{\"ResetType\": \"$type\"}"
}
