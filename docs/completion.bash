# Completion for bash: source it, or put it into /etc/bash_completion.d/gossip-sidecar.
# In zsh: autoload -U +X compinit bashcompinit && compinit && bashcompinit, and then the same.
_gossip_sidecar() {
    local word=${COMP_WORDS[COMP_CWORD]} command=${COMP_WORDS[1]} file key
    local commands='serve demo dev get put del list du watch mirror backup export import restore stats peers check health sizing keygen'
    COMPREPLY=()
    if [ "$COMP_CWORD" = 1 ]; then
        # shellcheck disable=SC2207 # no command has a blank in it
        COMPREPLY=($(compgen -W "$commands help version" -- "$word"))
    elif [ "$command" = help ]; then
        # shellcheck disable=SC2207
        COMPREPLY=($(compgen -W "$commands settings" -- "$word"))
    elif [[ $word == -* ]]; then
        # shellcheck disable=SC2207
        COMPREPLY=($(compgen -W '--server --keys --prefix --separator --all --dry-run --encoded --null --json --values --changed --until
            --output --no-defaults --with-ttl --force --salvage --from --ttl --replicas --wait --if-match --if-absent --empty
            --add-prefix --overwrite --backup --keep --give-up
            --exec --check --reload-url --reload-process --reload-signal --time-limit --plain-files --file-mode
            --once --settle --service --ready' -- "$word"))
    elif [[ $command = import || $command = restore || $command = backup ]] || [ "${COMP_WORDS[COMP_CWORD - 1]}" = --output ]; then
        while read -r file; do COMPREPLY+=("$file"); done < <(compgen -f -- "$word")
    else
        case $command in
        get | put | del | list | ls | du | watch | mirror | export) ;;
        *) return ;;
        esac
        # Keys are listed percent-encoded. In zsh a bare % would only match at the end.
        while read -r key; do
            printf -v key %b "${key//[%]/\\x}"
            if [[ $key == "$word"* ]]; then
                printf -v key %q "$key"
                COMPREPLY+=("$key")
            fi
        done < <(gossip-sidecar list "$word" 2>/dev/null)
    fi
}
complete -F _gossip_sidecar gossip-sidecar
