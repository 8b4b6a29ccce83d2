/**
 * Records which source file each line of the package's chunks came from, so that the profiler can
 * attribute time to workspace packages. Source maps would not survive the edits to finished chunks.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** This file is not published. It is written last, so it also marks a complete build. */
export const moduleLinesFile = '.module-lines.json';

/** The comment that rolldown puts above each source module. */
export const moduleComment = /^\/\/ \S+\.[cm]?[jt]s\n/gm;

/** Pairs of a module's first line, counted from 0, and its path, by chunk. */
const modules = {};

/** Records the lines that a bundle's modules will start at once their comments are removed. */
export function recordModuleLines(bundle) {
  for (const { fileName, code } of Object.values(bundle).filter(({ type }) => type === 'chunk')) {
    const texts = code.split(moduleComment);
    let line = 0;
    modules[fileName] = (code.match(moduleComment) ?? []).map((comment, i) => {
      line += texts[i].split('\n').length - 1;
      return [line, comment.slice('// '.length, -1)];
    });
  }
}

export function writeModuleLines(output) {
  writeFileSync(join(output, moduleLinesFile), JSON.stringify(modules));
}
