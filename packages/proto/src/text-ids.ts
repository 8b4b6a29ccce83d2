/** Converts the bigint ids in a message to strings, for JSON.stringify. */
export function withTextIds(message: object): object {
  const fields = Object.entries(message).map(([name, value]) => [
    name,
    Array.isArray(value) ? value.map(asText) : asText(value),
  ]);
  return Object.fromEntries(fields);
}

function asText(value: unknown): unknown {
  return typeof value === 'bigint' ? value.toString() : value;
}
