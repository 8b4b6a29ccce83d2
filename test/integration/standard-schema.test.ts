/** Tests the `parse` option with the schema libraries that applications use. */
import type { InvalidValueError, LiveMap, StandardSchema } from '@quorate/client';
import { open, type Quorate } from '@quorate/quorate';
import { type } from 'arktype';
import * as v from 'valibot';
import { afterAll, beforeAll, expect, expectTypeOf, test } from 'vitest';
import { z } from 'zod';

const zod = z.object({ port: z.string().transform(Number) });
const valibot = v.object({ port: v.pipe(v.string(), v.transform(Number)) });
const arktype = type({ port: type('string').pipe((text) => Number(text)) });

let db: Quorate;
beforeAll(async () => {
  db = await open({ inMemory: true });
});
afterAll(() => db.close());

/** Follows one key that has this value, and returns the parsed values and the errors. */
async function parsed(
  value: unknown,
  parse: StandardSchema,
): Promise<{ values: unknown[]; errors: InvalidValueError[] }> {
  await db.json.put('key', value);
  const errors: InvalidValueError[] = [];
  const map = await db.json.follow('key', { parse, onInvalid: (error) => errors.push(error as InvalidValueError) });
  map.close();
  return { values: [...map.values()], errors };
}

test.each(Object.entries({ zod, valibot, arktype }))('%s converts and rejects values', async (_name, schema) => {
  expect(await parsed({ port: '80' }, schema)).toEqual({ values: [{ port: 80 }], errors: [] });
  const { values, errors } = await parsed({ port: true }, schema);
  expect(values).toEqual([]);
  expect(errors).toHaveLength(1);
  expect(errors[0]!.message).toMatch(/^the value of "key" cannot be read: port: .*string/);
  expect(errors[0]!.cause).toHaveProperty('issues.length', 1);
});

test('infers the output type of a schema or a function', async () => {
  await db.json.put('typed', { port: '80' });
  type Ports = LiveMap<{ port: number }>;
  const fromZod = await db.json.follow('typed', { parse: zod, onChange: ({ value }) => value?.port.toFixed() });
  const fromValibot = await db.json.follow('typed', { parse: valibot });
  const fromArktype = await db.json.follow('typed', { parse: arktype });
  const fromFunction = await db.json.follow('typed', { parse: (value) => zod.parse(value) });
  expectTypeOf(fromZod).toEqualTypeOf<Ports>();
  expectTypeOf(fromValibot).toEqualTypeOf<Ports>();
  expectTypeOf(fromArktype).toEqualTypeOf<Ports>();
  expectTypeOf(fromFunction).toEqualTypeOf<Ports>();
  for (const map of [fromZod, fromValibot, fromArktype, fromFunction]) {
    expect(map.get('typed')).toEqual({ port: 80 });
    map.close();
  }
});

test('shows the first three issues in the message', async () => {
  const { errors } = await parsed([1, 2, 3, 4, 5], z.array(z.string('no')));
  expect(errors[0]!.message).toBe('the value of "key" cannot be read: 0: no; 1: no; 2: no; and 2 more');
});

test('reports an asynchronous schema, without an unhandled rejection', async () => {
  const schema = v.pipeAsync(
    v.number(),
    v.checkAsync(() => Promise.reject(new Error('unavailable'))),
  );
  const { values, errors } = await parsed(1, schema);
  expect(values).toEqual([]);
  expect(errors[0]!.message).toContain('parse supports only synchronous validation');
});

test('rejects a parse option that is neither a function nor a schema', async () => {
  await expect(parsed(1, { type: 'number' } as never)).rejects.toThrow(
    new TypeError("parse must be a function or a Standard Schema, not { type: 'number' }"),
  );
});
