package manual

// completionScripts holds each shell's completion script, which asks the program for the
// candidates. PROGRAM is a placeholder for its name.
var completionScripts = map[string]string{
	// Bash splits words at colons and equals signs, which occur in URIs. The script therefore
	// splits the line again at spaces only, and trims from each completion the prefix that bash
	// split off.
	"bash": `# bash completion for PROGRAM
_redoubt_PROGRAM() {
  local line=${COMP_LINE:0:COMP_POINT} whole part answer words
  read -a words <<< "$line"
  [[ $line == *[[:blank:]] ]] && words+=("")
  whole=${words[${#words[@]}-1]}
  part=${COMP_WORDS[COMP_CWORD]}
  [[ $part == [:=] ]] && part=
  COMPREPLY=()
  while IFS= read -r answer; do
    if [[ $answer == :files ]]; then
      compopt -o filenames 2> /dev/null
      while IFS= read -r answer; do COMPREPLY+=("$answer"); done < <(compgen -f -- "$part")
      continue
    fi
    answer=${answer%%$'\t'*}
    answer=${answer#"${whole%"$part"}"}
    [[ $answer == */ ]] && compopt -o nospace 2> /dev/null
    [[ $answer == *[[:blank:]]* ]] && printf -v answer %q "$answer"
    COMPREPLY+=("$answer")
  done < <("${words[0]}" completion words "${words[@]:1}" 2> /dev/null)
}
complete -F _redoubt_PROGRAM PROGRAM
`,
	"zsh": `#compdef PROGRAM
_redoubt_PROGRAM() {
  local answer value
  local -a values shown open
  for answer in "${(@f)$("${(Q)words[1]}" completion words "${(@Q)words[2,CURRENT]}" 2> /dev/null)}"; do
    value=${answer%%$'\t'*}
    if [[ $answer == :files ]]; then
      _files
    elif [[ $value == */ ]]; then
      open+=("$value")
    elif [[ -n $value ]]; then
      values+=("$value")
      shown+=("${answer//$'\t'/  -- }")
    fi
  done
  (( $#open )) && compadd -S '' -a open
  (( $#values )) && compadd -l -d shown -a values
  return 0
}
if [[ $funcstack[1] == _PROGRAM ]]; then
  _redoubt_PROGRAM "$@"
else
  compdef _redoubt_PROGRAM PROGRAM
fi
`,
	"fish": `# fish completion for PROGRAM
function __redoubt_PROGRAM
  set -l words (commandline -opc)
  for answer in ($words[1] completion words $words[2..-1] (commandline -ct) 2> /dev/null)
    if test "$answer" = :files
      __fish_complete_path (commandline -ct)
    else
      echo $answer
    end
  end
end
complete -c PROGRAM -f -a '(__redoubt_PROGRAM)'
`,
}
