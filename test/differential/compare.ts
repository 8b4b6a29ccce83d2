/** Finds and prints the first difference between the responses of two servers. */
import type { Operation, Sequence } from './operations.ts';
import type { Transcript } from './server-side.ts';

/** Reports the first pair of responses that differ. */
class Difference extends Error {}

/** Throws a Difference unless the transcripts match. */
export function expectAgreement(sequence: Sequence, etcd: Transcript, kvd: Transcript): void {
  const operations = sequence.operations.filter((one) => one !== undefined);
  operations.forEach((operation, i) => {
    if (etcd.responses[i] !== kvd.responses[i]) {
      throw new Difference(
        describeDifference(`operation ${i + 1}, ${operationText(operation)}`, etcd.responses[i], kvd.responses[i]),
      );
    }
  });
  const count = Math.max(etcd.watched.length, kvd.watched.length);
  for (let i = 0; i < count; i++) {
    if (etcd.watched[i] !== kvd.watched[i]) {
      throw new Difference(describeDifference(`watch responses, line ${i + 1}`, etcd.watched[i], kvd.watched[i]));
    }
  }
}

/** Formats an operation on one line, omitting unset fields. */
function operationText({ kind, ...rest }: Operation): string {
  const isSet = (name: string, value: unknown): unknown => {
    if (/^\d+$/.test(name)) return value;
    if (value === false || value === 0 || value === '') return undefined;
    return typeof value === 'object' && value !== null && 'at' in value && value.at === 'none' ? undefined : value;
  };
  return `${kind} ${JSON.stringify(rest, isSet)}`;
}

/** Formats a sequence with one operation per line. */
export function sequenceText({ operations, waitsForEvents }: Sequence): string {
  const lines = operations.filter((one) => one !== undefined).map((one, i) => `  ${i + 1}. ${operationText(one)}`);
  return [`${waitsForEvents ? 'waiting' : 'not waiting'} for events after each operation:`, ...lines].join('\n');
}

function describeDifference(where: string, etcd = 'nothing', kvd = 'nothing'): string {
  return `${where}\n  etcd: ${etcd}\n  kvd:  ${kvd}`;
}
