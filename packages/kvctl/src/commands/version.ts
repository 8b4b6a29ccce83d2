/** `version`: of kvctl and of the API. */
import { type Command, command } from '../command.ts';

/** The version of etcd's API whose behaviour kvctl follows. */
const apiVersion = '3.7';

export const versionCommand: Command = command({
  name: 'version',
  summary: 'Shows the kvctl and API versions',
  run: ({ terminal }) => terminal.out(`kvctl version: ${terminal.io.version}\nAPI version: ${apiVersion}\n`),
});
