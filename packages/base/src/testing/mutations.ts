/** Arbitraries that corrupt valid input, for fuzzing parsers. */
import fc, { type Arbitrary } from 'fast-check';

/** One change to the input. Offsets wrap around at its length, so an edit fits any input. */
export type Edit =
  | { readonly kind: 'flip'; readonly at: number; readonly bit: number }
  | { readonly kind: 'overwrite' | 'insert'; readonly at: number; readonly bytes: Uint8Array }
  | { readonly kind: 'delete'; readonly at: number; readonly length: number }
  | { readonly kind: 'copy'; readonly at: number; readonly from: number; readonly length: number }
  | { readonly kind: 'truncate'; readonly at: number };

export interface MutationOptions {
  /** Tokens of the format, which edits write in addition to random bytes and boundary values. */
  readonly dictionary?: readonly (string | Uint8Array)[];
  /** Never changes the length, for formats with fixed offsets. */
  readonly inPlace?: boolean;
}

/** Integers at the limits of 8 to 64 bits in both byte orders, and the largest varints. */
const boundaryValues = '00 01 7f 80 ff 0000 7fff ffff 00000000 7fffffff 80000000 ffffffff ffffffff07 ffffffff0f'
  .concat(' 0000000000000000 7fffffffffffffff ffffffffffffffff ffffffffffffffffff01')
  .split(' ')
  .flatMap((hex) => [Buffer.from(hex, 'hex'), Buffer.from(hex, 'hex').reverse()]);

/** Values of `valid` with one to four edits each. */
export function mutated(valid: Arbitrary<Uint8Array>, options?: MutationOptions): Arbitrary<Buffer> {
  return fc.tuple(valid, edits(options)).map(([bytes, changes]) => applyEdits(bytes, changes));
}

/** One to four edits for {@link applyEdits}. Keeps counterexamples short for large inputs. */
export function edits({ dictionary = [], inPlace = false }: MutationOptions = {}): Arbitrary<Edit[]> {
  const at = fc.noBias(fc.nat());
  const length = fc.integer({ min: 1, max: 64 });
  const bytes = fc.oneof(
    fc.uint8Array({ minLength: 1, maxLength: 4 }),
    fc.constantFrom(...boundaryValues),
    ...(dictionary.length === 0 ? [] : [fc.constantFrom(...dictionary.map((token) => Buffer.from(token)))]),
  );
  const sameLength: Arbitrary<Edit>[] = [
    fc.record({ kind: fc.constant('flip'), at, bit: fc.nat(7) }),
    fc.record({ kind: fc.constant('overwrite'), at, bytes }),
  ];
  const otherLength: Arbitrary<Edit>[] = [
    fc.record({ kind: fc.constant('insert'), at, bytes }),
    fc.record({ kind: fc.constant('delete'), at, length }),
    fc.record({ kind: fc.constant('copy'), at, from: at, length }),
    fc.record({ kind: fc.constant('truncate'), at }),
  ];
  // Edits that keep the length leave the framing intact, so they reach deeper into a parser.
  const edit = fc.oneof(
    { arbitrary: fc.oneof(...sameLength), weight: 2 },
    { arbitrary: fc.oneof(...otherLength), weight: inPlace ? 0 : 1 },
  );
  return fc.array(edit, { minLength: 1, maxLength: 4 });
}

/** Returns an edited copy of `input`. */
export function applyEdits(input: Uint8Array, changes: readonly Edit[]): Buffer {
  return changes.reduce<Buffer>(applyEdit, Buffer.from(input));
}

function applyEdit(input: Buffer, edit: Edit): Buffer {
  if (input.length === 0) return input;
  const at = edit.at % input.length;
  const splice = (deleted: number, inserted: Uint8Array = Buffer.alloc(0)): Buffer =>
    Buffer.concat([input.subarray(0, at), inserted, input.subarray(at + deleted)]);
  switch (edit.kind) {
    case 'flip':
      input[at]! ^= 1 << edit.bit;
      return input;
    case 'overwrite':
      input.set(edit.bytes.subarray(0, input.length - at), at);
      return input;
    case 'insert':
      return splice(0, edit.bytes);
    case 'delete':
      return splice(edit.length);
    case 'copy':
      return splice(0, input.subarray(edit.from % input.length).subarray(0, edit.length));
    case 'truncate':
      return input.subarray(0, at);
  }
}
