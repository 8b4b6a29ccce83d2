/**
 * A rolldown plugin that shrinks the package's chunks, and keeps stack traces readable. Handwritten
 * code loses only its indentation. Generated codecs are minified, but each keeps its name and its
 * own line.
 */
import { minifySync } from 'rolldown/utils';
import { moduleComment, recordModuleLines } from './module-lines.mjs';
import { rewriteChunks } from './rewrite.mjs';

/** A generated module, from its comment to the next one or the end of the chunk. */
const generatedModule = new RegExp(`^// \\S*/proto/src/gen/[^]*?(?=${moduleComment.source}|(?![^]))`, 'gm');
/** A top-level declaration of several lines. It ends with brackets in the first column. */
const longDeclaration = /^(?:const|function) .*[{[]\n[\s\S]*?^[}\])]+;?$/gm;
/** rolldown indents with tabs and the sources with spaces, so this spares their template literals. */
const indentation = /^\t+/gm;

export const compactChunks = {
  name: 'compact-chunks',
  transform(code, id) {
    if (code.includes('\n\t')) this.error(`${id} has a line that starts with a tab, which the package would lose`);
  },
  // rolldown would reformat the result of `renderChunk`.
  generateBundle(_options, bundle) {
    rewriteChunks('minify the codecs', bundle, generatedModule, ([code]) => code.replace(longDeclaration, minified));
    recordModuleLines(bundle);
    rewriteChunks('remove the module comments', bundle, moduleComment, '');
    rewriteChunks('remove the indentation', bundle, indentation, '');
  },
};

function minified(declaration) {
  const { code, errors } = minifySync('codec.js', declaration, { compress: false, mangle: { toplevel: false } });
  if (errors.length > 0) throw new Error(`cannot minify a generated codec: ${errors[0].message}`);
  return code;
}
