/** `completion SHELL`: generates a shell completion script from the command tree. */
import { flagName } from '@quorate/base';
import { type Command, command, group } from '../command.ts';

interface Shell {
  readonly name: string;
  /** Commands that enable completion in the current shell and in new shells. */
  readonly examples: readonly string[];
  readonly script: (program: string, nodes: readonly CommandNode[]) => string;
}

const shells: readonly Shell[] = [
  {
    name: 'bash',
    examples: ['source <(kvctl completion bash)', 'kvctl completion bash > /etc/bash_completion.d/kvctl'],
    script: bashScript,
  },
  {
    name: 'zsh',
    examples: ['source <(kvctl completion zsh)', 'kvctl completion zsh > "$fpath[1]/_kvctl"'],
    script: zshScript,
  },
  {
    name: 'fish',
    examples: ['kvctl completion fish | source', 'kvctl completion fish > ~/.config/fish/completions/kvctl.fish'],
    script: fishScript,
  },
];

export const completionCommand: Command = group({
  name: 'completion',
  summary: 'Prints a shell completion script',
  commands: shells.map(({ name, examples, script }) =>
    command({
      name,
      summary: `Prints the completion script for ${name}`,
      more: `To enable completion in the current shell, or in all new shells:\n${examples.map((line) => `  ${line}\n`).join('')}`,
      run: ({ line, terminal }) => {
        const root = line.path[0]!;
        terminal.out(script(root.name, nodesOf(root, '', [])));
      },
    }),
  ),
});

/** A node of the command tree, with its completions. */
interface CommandNode {
  /** Space-separated command names up to this node. Empty at the root. */
  readonly path: string;
  /** Subcommands and flags that can follow. */
  readonly words: readonly string[];
}

function bashScript(name: string, nodes: readonly CommandNode[]): string {
  const cases = nodes.map(({ path, words }) => `    "${path}") words="${words.join(' ')}" ;;\n`);
  return `# bash completion for ${name}
_${name}() {
  local word path= words= i
  for ((i = 1; i < COMP_CWORD; i++)); do
    word="\${path:+$path }\${COMP_WORDS[i]}"
    case "$word" in
    ${steps(nodes).join(' | ')}) path=$word ;;
    esac
  done
  case "$path" in
${cases.join('')}  esac
  COMPREPLY=($(compgen -W "$words" -- "\${COMP_WORDS[COMP_CWORD]}"))
}
complete -o default -F _${name} ${name}
`;
}

function zshScript(name: string, nodes: readonly CommandNode[]): string {
  const cases = nodes.map(({ path, words }) => `    "${path}") compadd -- ${words.join(' ')} ;;\n`);
  return `#compdef ${name}
_${name}() {
  local word place= i
  for ((i = 2; i < CURRENT; i++)); do
    word="\${place:+$place }\${words[i]}"
    case "$word" in
    ${steps(nodes).join(' | ')}) place=$word ;;
    esac
  done
  case "$place" in
${cases.join('')}  esac
  _default
}
if [ "\${funcstack[1]}" = _${name} ]; then _${name}; else compdef _${name} ${name}; fi
`;
}

function fishScript(name: string, nodes: readonly CommandNode[]): string {
  const cases = nodes.map(({ path, words }) => `    case "${path}"\n      printf '%s\\n' ${words.join(' ')}\n`);
  return `# fish completion for ${name}
function __${name}_words
  set -l place ''
  for word in (commandline -opc)[2..]
    set -l next (string trim -- "$place $word")
    contains -- "$next" ${steps(nodes).join(' ')}; and set place $next
  end
  switch "$place"
${cases.join('')}  end
end
complete -c ${name} -a '(__${name}_words)'
`;
}

/** Returns the quoted path of every command except the root. */
function steps(nodes: readonly CommandNode[]): string[] {
  return nodes.filter(({ path }) => path !== '').map(({ path }) => `"${path}"`);
}

/** Returns the nodes of a command and its descendants. `above` holds the inherited flags. */
function nodesOf(command: Command, path: string, above: readonly string[]): CommandNode[] {
  const flags = [...Object.keys(command.flags).map((field) => `--${flagName(field)}`), ...above];
  const names = command.commands.map(({ name }) => name);
  const below = command.commands.flatMap((child) =>
    nodesOf(child, path === '' ? child.name : `${path} ${child.name}`, flags),
  );
  return [{ path, words: [...names, ...flags, '--help'] }, ...below];
}
