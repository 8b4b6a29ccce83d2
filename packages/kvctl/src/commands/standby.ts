/** `standby`: commands for active/standby failover. */
import { type Command, group } from '../command.ts';
import {
  activeCommand,
  drainCommand,
  forgetCommand,
  resumeCommand,
  setCommand,
  switchCommand,
} from './standby-admin.ts';
import { runCommand } from './standby-run.ts';
import { statusCommand } from './standby-status.ts';

export const standbyCommand: Command = group({
  name: 'standby',
  isOwn: true,
  summary: 'Runs a program with active/standby failover',
  commands: [
    runCommand,
    statusCommand,
    activeCommand,
    switchCommand,
    drainCommand,
    resumeCommand,
    setCommand,
    forgetCommand,
  ],
});
