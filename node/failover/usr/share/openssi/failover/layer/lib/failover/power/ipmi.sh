# The part of fence_power for IPMI 2.0 over LAN.
# shellcheck shell=sh disable=SC2034,SC2154 # the agent's variables
port=623 host=$address suites='17 3'
case $address in *:*) port=${address##*:} host=${address%:*} ;; esac

# power WORD: set answer. A BMC offers one of the two cipher suites, and refuses the other at once.
power() {
    answers=''
    for suite in $suites; do
        # An operator may switch the power; ipmitool would ask to be an administrator. Only -v tells why a login fails.
        # One retransmission: with three, a dead BMC costs 28 s instead of 10. The agent repeats the whole call.
        answer=$(IPMI_PASSWORD=$password ipmitool -v -C "$suite" -N "$answer_s" -R 2 -I lanplus -L OPERATOR -E \
            -H "$host" -p "$port" -U "$user" chassis power "$1" 2>&1) && suites=$suite && return
        answers="$answers $answer"
        case $answer in *'Get Auth Capabilities error'* | *'Chassis Power'*) break ;; esac
    done
    explain "$answers"
}

explain() {
    case $1 in
    *'Get Auth Capabilities error'*) silent "ipmi $address: no answer (answer-s=$answer_s)" ;;
    *'Chassis Power'*'nsufficient privilege'* | *'Set Session Privilege Level to OPERATOR failed: '*)
        refused "ipmi $address: user $user lacks the Operator privilege"
        ;;
    *'Chassis Power'*) failed "ipmi $address: $(printf '%s\n' "$answer" | grep 'Chassis Power')" ;;
    *'RAKP 2 HMAC is invalid'*) refused "ipmi $address: wrong password for user $user" ;;
    *'unauthorized name'*) refused "ipmi $address: unknown user $user" ;;
    *'unauthorized role'*) refused "ipmi $address: user $user lacks the Operator privilege" ;;
    *) failed "ipmi $address: $(printf '%s\n' "$answer" | grep . | tail -n 2 | tr '\n' ' ' | sed 's,^[> ]*,,; s, *$,,')" ;;
    esac
}

query() {
    power status || return
    state=$(printf '%s\n' "$answer" | sed -n 's/^Chassis Power is //p')
    case $state in on | off) ;; *) failed "ipmi $address: its answer has no power state" ;; esac
}

order() { power "$1"; }
