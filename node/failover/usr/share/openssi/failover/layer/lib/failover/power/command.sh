# The part of fence_power for a program of the administrator.
# shellcheck shell=sh disable=SC2034,SC2154 # the agent's variables

# call WORD: set answer to the program's output. Its errors and its status pass through the same pipe, marked by <stderr>.
# The readers have a limit of their own: timeout ends the program alone, and a child may keep the pipes open.
call() {
    limit=$((answer_s + 1))
    read_clock
    began=$now
    output=$({
        { timeout -s KILL "$answer_s" ${trial:+"$trial"} "$address" "$1" "$node" 2>&1 >&3 3>&- </dev/null; printf '\nexit status %s\n' $?; } |
            timeout $limit sed -n 's/^./<stderr>&/p' 3>&-
    } 3>&1 | timeout $limit cat)
    answer=$(printf '%s\n' "$output" | sed 's/<stderr>.*//; /^$/d') # the output may lack its last newline
    errors=$(printf '%s\n' "$output" | sed -n 's/.*<stderr>//p' | tail -n 4 | tr '\n' ';' | sed 's/;$//; s/;/; /g')
    case $errors in *'exit status 0') return ;; esac
    read_clock
    if [ $((now - began)) -ge "$answer_s" ]; then
        silent "$address $1: no answer (answer-s=$answer_s)"
    else
        failed "$address $1: $errors"
    fi
}

# What it prints counts, whatever its status: other fence agents end with 2 for "off".
query() {
    call status
    case $?,$answer in
    0,on | 0,off | 1,on | 1,off) state=$answer ;;
    0,*) failed "$address status: expected on or off, got '$(printf %s "$answer" | tr '\n' ' ')'" ;;
    *) false ;;
    esac
}

order() { call "$1"; }
