/**
 * Edits generated and third-party code as text. A new version of the generator may format it
 * differently, so an edit that changes nothing fails the build instead of shipping a broken package.
 */

/** Like `text.replaceAll`, but throws if nothing changes. `purpose` completes "cannot ...". */
export function rewrite(purpose, text, pattern, replacement) {
  const chunk = { type: 'chunk', code: text };
  rewriteChunks(purpose, { chunk }, pattern, replacement);
  return chunk.code;
}

/**
 * Rewrites all chunks of a rolldown bundle in place, and throws if none changes. `replacement` is a
 * literal string, or a function that receives `[match, ...groups]` and the chunk.
 */
export function rewriteChunks(purpose, bundle, pattern, replacement) {
  let isChanged = false;
  for (const chunk of Object.values(bundle).filter(({ type }) => type === 'chunk')) {
    const before = chunk.code;
    const replacer = typeof replacement === 'string' ? () => replacement : (...match) => replacement(match, chunk);
    const after = before.replaceAll(pattern, replacer);
    if (after === before) continue;
    chunk.code = after;
    isChanged = true;
  }
  if (!isChanged) throw new Error(`cannot ${purpose}: replacing ${pattern} changed nothing; update the pattern`);
}
