/**
 * Tree-shakes declaration files. A file that declares a public option often also declares internal
 * functions, whose types would pull in most of the server.
 */
import { parseSync } from 'rolldown/utils';

const comment = /\/\*[\s\S]*?\*\//g;
const declaration = /^(?:export )?(?:declare )?(?:abstract )?(?:class|const|enum|function|interface|let|type) (\w+)/;
const singleImport = /^(?:import|export)(?: type)? \{ +(?:type )?(\w+)(?: as (\w+))? \} from '([^']+)';/;
const everything = '*';

/**
 * Returns the text of each file that the exports of `entries` reach, without the statements that
 * they do not reach. `read` returns a file's text, with one name per import, and a map from its
 * specifiers to files.
 */
export function reachableDeclarations(entries, read) {
  const files = new Map();
  const waiting = entries.map((file) => [file, everything]);
  for (const [file, name] of waiting) {
    if (!files.has(file)) files.set(file, statementsOf(file, read(file)));
    const statements = files.get(file);
    // A statement of an unknown form, such as `export *`, may provide any name.
    const provides = (one) => one.name === name || one.name === undefined || (name === everything && one.isExport);
    for (const statement of statements.filter((one) => !one.isReached && provides(one))) {
      statement.isReached = true;
      waiting.push(...statement.uses);
    }
  }
  const textOf = (statements) => statements.map(({ text, isReached }) => (isReached ? text : '')).join('');
  return new Map([...files].map(([file, statements]) => [file, textOf(statements)]));
}

/** Returns each statement with the name that it declares, and the files and names that it uses. */
function statementsOf(file, { text: whole, imported }) {
  const { program, errors } = parseSync(file, whole);
  if (errors.length > 0) throw new Error(`cannot parse ${file}: ${errors[0].message}`);
  return program.body.map(({ end }, at, all) => {
    // The text includes the comments above the statement.
    const text = whole.slice(all[at - 1]?.end ?? 0, end);
    const code = text.replace(comment, '').trim();
    const isExport = code.startsWith('export ');
    const [, original, alias = original, specifier] = singleImport.exec(code) ?? [];
    if (original !== undefined)
      return {
        text,
        name: alias,
        isExport,
        uses: imported.has(specifier) ? [[imported.get(specifier), original]] : [],
      };
    const names = [...new Set(code.match(/\w+/g))].map((word) => [file, word]);
    const modules = [...imported]
      .filter(([path]) => code.includes(`'${path}'`))
      .map(([, other]) => [other, everything]);
    return { text, name: declaration.exec(code)?.[1], isExport, uses: [...names, ...modules] };
  });
}
