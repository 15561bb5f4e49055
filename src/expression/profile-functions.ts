import { Environment } from '@marcbachmann/cel-js';
import { base64ToBytes } from '../core/base64.js';

type Operand = number | bigint;
type Fields = Readonly<Record<string, unknown>>;

/** CEL with the functions that payloads need. */
export function createEnvironment(): Environment {
  const environment = new Environment({
    homogeneousAggregateLiterals: false,
    enableOptionalTypes: true,
    limits: { maxAstNodes: 2000, maxDepth: 64 },
  })
    .registerFunction('fromBase64(string): bytes', base64ToBytes)
    .registerFunction('fromHex(string): bytes', hexToBytes)
    .registerFunction(
      'bits(dyn, int, int): double',
      (value: Operand, lowest: bigint, count: bigint) =>
        Math.floor(Number(value) / 2 ** Number(lowest)) % 2 ** Number(count),
    )
    .registerFunction('merge(map, map): map', (left: Fields, right: Fields) => ({ ...left, ...right }))
    .registerFunction('without(map, string): map', (fields: Fields, name: string) =>
      Object.fromEntries(Object.entries(fields).filter(([key]) => key !== name)),
    )
    .registerFunction('toMap(list, dyn): map', (names: readonly string[], value: unknown) =>
      Object.fromEntries(names.map((name) => [name, value])),
    );
  for (const type of ['Int8', 'Uint8', 'Int16', 'Uint16', 'Int32', 'Uint32', 'Float32', 'Float64'] as const) {
    for (const order of ['', 'le']) {
      environment.registerFunction(
        `bytes.${type.toLowerCase()}${order}(dyn): double`,
        (bytes: Uint8Array, at: Operand) =>
          viewAt(bytes, Number(at), Number(type.replace(/\D+/, '')) / 8)[`get${type}`](0, order === 'le'),
      );
    }
  }
  // Numbers in payloads are doubles, and whole numbers in expressions are integers.
  for (const [sign, calculate] of Object.entries(arithmetic)) {
    const run = (left: Operand, right: Operand): number => calculate(Number(left), Number(right));
    environment.registerOperator(`double ${sign} int: double`, run).registerOperator(`int ${sign} double: double`, run);
  }
  return environment.registerOperator('double == int', (left: number, right: bigint) => left === Number(right));
}

const arithmetic: Readonly<Record<string, (left: number, right: number) => number>> = {
  '+': (left, right) => left + right,
  '-': (left, right) => left - right,
  '*': (left, right) => left * right,
  '/': (left, right) => left / right,
  '%': (left, right) => left % right,
};

function viewAt(bytes: Uint8Array, at: number, length: number): DataView {
  if (!(at >= 0 && at + length <= bytes.length)) throw new RangeError(`the payload has only ${bytes.length} bytes`);
  return new DataView(bytes.buffer, bytes.byteOffset + at, length);
}

/** Reads hexadecimal text as tools print it: `0a1b`, `0A 1B`, `0a:1b` or `0x0a, 0x1b`. Throws for other text. */
export function hexToBytes(text: string): Uint8Array {
  const groups = text.split(/[\s,:-]+|\\x/).map((group) => group.replace(/^0x/i, ''));
  if (groups.some((group) => group.length % 2 !== 0 || /[^\da-f]/i.test(group))) {
    throw new RangeError('give two hexadecimal digits for each byte, such as 0a 1b');
  }
  return Uint8Array.from(groups.join('').match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}
