/** `backup changes`: lists recorded changes, to find the revision before a mistake. */
import { type Command, command } from '../command.ts';
import { stringFlag } from '../flags.ts';
import { chosenFormat } from '../session.ts';
import { directoryOf, openDirectory, stateFlags } from './backup-directory.ts';

export const changesCommand: Command = command({
  name: 'changes',
  usage: '<directory>',
  summary: 'Lists changes with their revision and time, oldest first',
  flags: {
    prefix: stringFlag({ argument: 'prefix', help: 'list only keys with this prefix' }),
    series: stateFlags.series,
  },
  more: `Use it to find the revision before a mistake. If several series are listed, each line ends with its series, because a restored
cluster reuses revisions.
`,
  run: async ({ args, flags, line, terminal }) => {
    const path = directoryOf(args, 'changes');
    const show = chosenFormat({ terminal, line }).show('backupChanges');
    const disk = await openDirectory(path);
    const { listChanges, selectSeries } = await import('@quorate/backup');
    const series = await selectSeries(disk, line.given.has(stateFlags.series) ? flags.series : undefined);
    const showsSeries = series.length > 1;
    await listChanges(disk, { series, prefix: flags.prefix }, (changes) => show(changes, { showsSeries }));
  },
});
