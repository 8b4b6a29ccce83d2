/**
 * Copies the declarations that the public entry points reach, rewriting imports between
 * packages as relative paths. A name imported through a package's index is imported from its
 * declaring file instead, because the index would pull in many internal types.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { reachableDeclarations } from './reachable-declarations.mjs';

const packages = fileURLToPath(new URL('../packages/', import.meta.url));
/** These patterns match the exact formatting that tsc emits. */
const namedImport = /^(import|export)( type)? \{([^}]*)\} from '([^']+)';/gm;
const otherImport = /(\b(?:from |import |import\())'([^']+)'/g;
const exportOfAll = /^export (?:type )?\* from '([^']+)';/gm;
const declaration = /^export (?:declare )?(?:abstract )?(?:class|const|enum|function|interface|let|type) (\w+)/gm;

/**
 * Copies the declaration files `libraries` and everything they use into `target`. The copies are
 * marked as CommonJS. Each library also gets an ESM declaration file that re-exports its copy, so
 * that `import` and `require` see the same classes. Libraries must have no default export.
 */
export function copyDeclarations(libraries, target) {
  for (const [file, text] of reachableDeclarations(libraries, withRelativePaths)) {
    const destination = join(target, targetPathOf(file));
    mkdirSync(dirname(destination), { recursive: true });
    // These types are missing if the application's target is ES2021 or older.
    const lib = /\bErrorOptions\b/.test(text) ? '/// <reference lib="es2022.error" />\n' : '';
    writeFileSync(destination, lib + text);
  }
  for (const library of libraries) {
    const path = join(target, targetPathOf(library)).replace(/\.d\.ts$/, '');
    writeFileSync(`${path}.d.mts`, `export * from './${basename(path)}.js';\n`);
  }
  writeFileSync(join(target, 'package.json'), '{ "type": "commonjs" }\n');
}

/** Returns a file's text with its imports rewritten, and the file of each new specifier. */
function withRelativePaths(file) {
  const imported = new Map();
  const pathTo = (other) => {
    const path = relative(dirname(targetPathOf(file)), targetPathOf(other)).replaceAll(sep, '/');
    const specifier = (path.startsWith('.') ? path : `./${path}`).replace(/\.d\.ts$/, '.js');
    imported.set(specifier, other);
    return `'${specifier}'`;
  };
  const text = readFileSync(file, 'utf8')
    .replace(namedImport, (whole, verb, type = '', names, specifier) => {
      const from = fileOf(file, specifier);
      if (from === undefined) return whole;
      const lines = namesIn(names).map(({ before, name, alias }) => {
        const declared = declaredBy(from, name) ?? { file: from, name };
        const renamed = declared.name === alias ? alias : `${declared.name} as ${alias}`;
        return `${verb}${type} { ${before}${renamed} } from ${pathTo(declared.file)};`;
      });
      return lines.join('\n');
    })
    .replace(otherImport, (whole, before, specifier) => {
      const from = fileOf(file, specifier);
      return from === undefined ? whole : `${before}${pathTo(from)}`;
    });
  return { text: text.replace(/\n\/\/# sourceMappingURL=.*/, ''), imported };
}

/** Parses an import list such as `type A, B as C`. A comment may precede each name. */
function namesIn(text) {
  const parts = [...text.matchAll(/((?:\/\*.*?\*\/ )?(?:type )?)(\w+)(?: as (\w+))?/g)];
  return parts.map(([, before, name, alias = name]) => ({ before, name, alias }));
}

/** Returns the file and original name of the declaration that `file` exports as `name`, if any. */
function declaredBy(file, name) {
  const text = readFileSync(file, 'utf8');
  if ([...text.matchAll(declaration)].some(([, declared]) => declared === name)) return { file, name };
  for (const [, verb, , names, specifier] of text.matchAll(namedImport)) {
    const reexport = verb === 'export' && namesIn(names).find(({ alias }) => alias === name);
    const from = reexport && fileOf(file, specifier);
    if (from) return declaredBy(from, reexport.name);
  }
  for (const [, specifier] of text.matchAll(exportOfAll)) {
    const from = fileOf(file, specifier);
    const found = from && declaredBy(from, name);
    if (found) return found;
  }
  return undefined;
}

/**
 * Resolves `specifier` in `file` to a declaration file of this workspace. Returns undefined for
 * third-party libraries and for paths that were already rewritten.
 */
function fileOf(file, specifier) {
  if (/^\..*\.ts$/.test(specifier)) return join(dirname(file), specifier.replace(/\.ts$/, '.d.ts'));
  if (!specifier.startsWith('@quorate/')) return undefined;
  const [, name, ...part] = specifier.split('/');
  const { exports } = JSON.parse(readFileSync(join(packages, name, 'package.json'), 'utf8'));
  return join(packages, name, exports[['.', ...part].join('/')].types);
}

/** `packages/client/dist/client.d.ts` becomes `client/client.d.ts`. */
function targetPathOf(file) {
  const [name, , ...path] = relative(packages, file).split(sep);
  return join(name, ...path);
}
