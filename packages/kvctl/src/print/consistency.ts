/** Formats the result of `check consistency`. */
import type { Call, CallResult } from '@quorate/checker';
import type { ConsistencyReport, ReportedCall } from './reports.ts';

export function consistencyText(report: ConsistencyReport): string {
  const { passed, calls, unanswered, watchEvents, locks, leases, findings, findingCount } = report;
  const [first] = findings;
  const witness = first === undefined ? [] : [`FAIL: ${first.text}`, ...first.calls.map(callLine)];
  const others =
    findingCount > 1
      ? [`${findingCount - 1} more findings, possibly caused by this one; use -w json to list them`]
      : [];
  return [
    `Checked ${calls} calls (${unanswered} without a response), ${watchEvents} watch events, ${locks} locks, ${leases} leases`,
    ...witness,
    ...others,
    ...(passed ? ['PASS'] : []),
    '',
  ].join('\n');
}

function callLine({ client, endpoint, invokeMs, returnMs, call, answer }: ReportedCall): string {
  const from = (invokeMs / 1_000).toFixed(4);
  const to = returnMs === null ? 'no response' : `${(returnMs / 1_000).toFixed(4)} s`;
  const result = answer === null ? '' : ` -> ${resultText(answer)} at revision ${answer.revision}`;
  return `  ${from} s to ${to}: client ${client} via ${endpoint}: ${callText(call)}${result}`;
}

function callText(call: Call): string {
  switch (call.kind) {
    case 'put':
      return `put ${call.key} = ${call.value}`;
    case 'fill':
      return `put ${call.pairs.map(([key, value]) => `${key} = ${value}`).join(', ')}`;
    case 'swap':
      return `put ${call.key} = ${call.value} if its mod revision is ${call.expectModRevision}`;
    case 'delete':
      return `delete ${call.key}`;
    case 'clear':
      return `delete ${call.key}*`;
    case 'get':
      return `${call.serializable ? 'serializable get' : 'get'} ${call.key}`;
    case 'list':
      return `${call.serializable ? 'serializable get' : 'get'} ${call.key}*`;
  }
}

function resultText(response: CallResult): string {
  switch (response.kind) {
    case 'put':
    case 'fill':
      return 'done';
    case 'swap':
      return response.succeeded ? 'done' : 'comparison failed';
    case 'delete':
      return `${response.deleted} deleted`;
    case 'clear':
      return `${response.deleted.length} deleted`;
    case 'get':
      return response.found === undefined
        ? 'nothing'
        : `${response.found.value} (mod revision ${response.found.modRevision})`;
    case 'list':
      return response.found.map(([key, value]) => `${key} = ${value}`).join(', ') || 'nothing';
  }
}
