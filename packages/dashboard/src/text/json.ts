/**
 * Validates JSON, and indents it without reserializing it, so that large numbers, duplicate keys and string escapes
 * appear exactly as stored.
 */

/** Returns the parser's message, or undefined if `text` is valid JSON. */
export function jsonErrorOf(text: string): string | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    return (error as SyntaxError).message;
  }
}

/** Returns undefined unless `text` is a JSON object or array. */
export function indented(text: string): string | undefined {
  if (!/^\s*[[{]/.test(text) || jsonErrorOf(text) !== undefined) return undefined;
  const lines: string[] = [];
  let line = '';
  let depth = 0;
  const end = (): void => {
    lines.push(line);
    line = '  '.repeat(depth);
  };
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|[{[]\s*[}\]]|[{}[\],:]|[^\s{}[\],:"]+/g) ?? [];
  for (const token of tokens) {
    if (token === '{' || token === '[') {
      line += token;
      depth++;
      end();
    } else if (token === '}' || token === ']') {
      depth--;
      end();
      line += token;
    } else if (token === ',') {
      line += token;
      end();
    } else if (token === ':') line += ': ';
    else line += /^[{[]/.test(token) ? token.replace(/\s+/g, '') : token;
  }
  lines.push(line);
  return lines.join('\n');
}
