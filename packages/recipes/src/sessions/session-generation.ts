/**
 * The generation of a session of `@fastify/session` 11.2, which keeps its store id when it is
 * regenerated. The generation is stored at the start of the JSON, so that a transaction can compare
 * it alone, and the concurrent requests of one session do not conflict.
 */
import { type Compare, compare, type KeyValue } from '@quorate/client';

const metadataKey = '__fastifySessionMetadata';

interface WithMetadata {
  readonly [metadataKey]?: { readonly generation?: string };
}

/** Returns the JSON of a session, starting with its generation. */
export function withGenerationFirst(session: object): string {
  const { [metadataKey]: metadata, ...fields } = session as WithMetadata;
  if (metadata === undefined) return JSON.stringify(session);
  // An object would list integer keys first.
  return `{"${metadataKey}":${JSON.stringify(metadata)},${JSON.stringify(fields).slice(1)}`;
}

/** The generation of a session that an earlier version stored is its id. */
export function generationOf(session: object, id: string): string {
  return (session as WithMetadata)[metadataKey]?.generation ?? id;
}

/** Returns comparisons that fail once a session that was read no longer has this generation. */
export function hasGeneration({ key, value, modRevision }: KeyValue, generation: string): Compare[] {
  const start = `{"${metadataKey}":{"generation":${JSON.stringify(generation)}`;
  if (!value.toString().startsWith(start)) return [compare.modRevision(key, '=', modRevision)];
  // The next character is a comma or a closing brace, which both sort before a tilde.
  return [compare.value(key, '>', start), compare.value(key, '<', `${start}~`)];
}
