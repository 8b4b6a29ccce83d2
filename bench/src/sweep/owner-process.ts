/** Child process that owns a shared directory on behalf of a second process. */
import { openMember } from './member.ts';

await openMember(JSON.parse(process.argv[2]!));
process.on('disconnect', () => process.exit());
process.send!('ready');
