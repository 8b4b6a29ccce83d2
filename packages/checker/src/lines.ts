/** Exports a history for external checkers, as one JSON line per operation and key. */
import { type History, isSerializable, type Operation } from './calls.ts';
import { changesOf } from './observed-history.ts';

/**
 * Yields the linearizable operations that returned a result or may have had an effect. A multi-key
 * operation becomes one line per key, so that each key can be checked separately.
 */
export function* historyLines({ operations }: History): Generator<string> {
  for (const operation of operations) {
    if (operation.outcome.at === 'refused' || isSerializable(operation)) continue;
    for (const part of partsOf(operation)) yield `${JSON.stringify({ ...part, ...frameOf(operation) })}\n`;
  }
}

interface Part {
  readonly op: 'put' | 'get' | 'cas' | 'delete';
  readonly key: string;
  readonly value: string | null;
  readonly expected?: string | null;
}

function partsOf(operation: Operation): Part[] {
  const { call, outcome } = operation;
  const result = outcome.at === 'ok' ? outcome.result : undefined;
  switch (call.kind) {
    case 'get':
      return result?.kind === 'get' ? [{ op: 'get', key: call.key, value: result.found?.value ?? null }] : [];
    case 'list': {
      if (result?.kind !== 'list') return [];
      const found = new Map(result.found);
      const keys = new Set([...(call.keys ?? []), ...found.keys()]);
      return [...keys].map((key) => ({ op: 'get', key, value: found.get(key) ?? null }));
    }
    case 'swap':
      return [{ op: 'cas', key: call.key, value: call.value, expected: call.expected ?? null }];
    default:
      return changesOf(operation).map(({ key, value }) =>
        value === undefined ? { op: 'delete', key, value: null } : { op: 'put', key, value },
      );
  }
}

function frameOf({ caller, invokeMs, returnMs, outcome }: Operation): object {
  const result = outcome.at === 'ok' ? outcome.result : undefined;
  return {
    client: caller?.client ?? 0,
    callUs: Math.floor(invokeMs * 1_000),
    returnUs: result === undefined ? null : Math.ceil(returnMs * 1_000),
    ok: result !== undefined && (result.kind !== 'swap' || result.succeeded),
    revision: result?.revision ?? null,
  };
}
