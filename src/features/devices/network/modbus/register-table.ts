/**
 * The option `registers` of a Modbus listener, which maps each property of a device to its address and data type. This
 * file declares and validates that table, and groups its rows into blocks, so that a poll needs few requests.
 */
import { checkInteger, checkOptionNames, optionError } from '../../../../base/option-checks.js';
import type { Given } from '../../../../config/field.js';
import { boolean, choice, count, either, fields, list, number, text } from '../../../../config/kinds.js';
import { type ModbusArea, type Register, wordCounts } from './register-values.js';

/** Max registers in one read request, according to the Modbus standard. */
const countMax = 125;
const registerAddress = count({ min: 0, max: 65_535 });

/** Where a property is in a Modbus device. It has one of the first four fields, with the address as it is sent: from 0. */
export const registerFields = fields({
  /** The address of a holding register. */
  holding: registerAddress,
  /** The address of an input register. */
  input: registerAddress,
  /** The address of a coil. */
  coil: registerAddress,
  /** The address of a discrete input. */
  discrete: registerAddress,
  /** The data type of the value. @defaultValue 'uint16' */
  type: choice([...Object.keys(wordCounts), 'text'].filter(isType)),
  /** The number of registers in a string. Each holds two bytes. */
  count: count({ max: 123 }),
  /** The byte order, with A as the most significant byte. `CDAB` has the low word first. @defaultValue 'ABCD' */
  order: choice(['ABCD', 'CDAB', 'BADC', 'DCBA']),
  /** The value is `raw * scale + offset`. @defaultValue 1 */
  scale: number({ min: -1e15, max: 1e15 }),
  /** An offset that is added after scaling. @defaultValue 0 */
  offset: number({ min: -1e15, max: 1e15 }),
  /** Raw values that mean "not available", such as `0x8000` or `-1`. They are read as `null`. Write one above 2^53 as a string. */
  notAvailable: list(either([number(), text()]), { single: true }),
  /** Selects a single bit of one register, as a boolean. */
  bit: count({ min: 0, max: 15 }),
  /** Allows the `write` command to change the value. @defaultValue false */
  write: boolean(),
  /** The function code for writes: 6 or 16 for a register, 5 or 15 for a coil. @defaultValue 5 or 6; 16 for several registers */
  function: choice([5, 6, 15, 16]),
});

/** Where a property is in a Modbus device. */
export interface ModbusRegister extends Given<typeof registerFields> {}

/** Registers that one request reads. */
export interface RegisterBlock {
  readonly area: ModbusArea;
  readonly address: number;
  count: number;
  readonly registers: Register[];
}

const areas = ['coil', 'discrete', 'holding', 'input'] as const;

/** Validates that the fields of each register are consistent, and fills in the defaults. Throws `invalid-options`. */
export function resolveRegisters(
  table: Readonly<Record<string, ModbusRegister>>,
  blockMax = countMax,
): readonly Register[] {
  const todo = 'give properties with their registers, such as { voltage: { input: 0 } }';
  const entries = Object.entries(table);
  if (entries.length === 0) throw optionError('option registers', todo, table);
  const registers = entries.map(([name, given]) => resolveRegister(name, given));
  // A value must fit into one request, or its parts could belong to different measurements.
  const long = registers.find((register) => register.count > blockMax);
  if (long !== undefined) {
    throw optionError('option blockMax', `give at least ${long.count} for ${long.name}`, blockMax);
  }
  return registers;
}

function resolveRegister(name: string, given: ModbusRegister): Register {
  const option = `option registers.${name}`;
  const todo = 'give exactly one of holding, input, coil and discrete, such as { holding: 0 }';
  const [area, other] = areas.filter((one) => given[one] !== undefined);
  if (area === undefined || other !== undefined) throw optionError(option, todo, given);
  checkOptionNames(given, new Set([area, ...fieldsOf(area, given)]), `registers.${name}`);
  const { type = 'uint16', order = 'ABCD', scale = 1, offset = 0, bit, write = false } = given;
  const size = type === 'text' ? given.count : wordCounts[type];
  if (size === undefined) throw optionError(`${option}.count`, 'give the number of registers of the text', size);
  if (type === 'text' && order !== 'ABCD' && order !== 'BADC') {
    throw optionError(`${option}.order`, 'give ABCD or BADC for a string', order);
  }
  checkInteger(`${option}.${area}`, given[area], 0, 65_536 - size);
  const writeCode = toWriteCode(`${option}.function`, given, size);
  const sentinels = [given.notAvailable ?? []].flat();
  const notAvailable = sentinels.map((sentinel) => toSentinel(`${option}.notAvailable`, sentinel, type, size));
  const address = Number(given[area]);
  return { name, area, address, count: size, type, order, scale, offset, bit, write, writeCode, notAvailable };
}

/**
 * Converts a "not available" value to the raw value that the type decodes. Manuals write the same bits signed or
 * unsigned, as -32768 or 0x8000.
 */
function toSentinel(option: string, sentinel: number | string, type: Register['type'], size: number): number | bigint {
  const bits = 16 * size;
  if (type.startsWith('float')) {
    if (Number.isFinite(Number(sentinel))) return type === 'float32' ? Math.fround(Number(sentinel)) : Number(sentinel);
    throw optionError(option, 'give a number', sentinel);
  }
  const isWhole =
    typeof sentinel === 'number' ? Number.isSafeInteger(sentinel) : /^(?:-?\d{1,20}|0x[\da-f]{1,16})$/i.test(sentinel);
  const whole = isWhole ? BigInt(sentinel) : undefined;
  if (whole === undefined || (whole !== BigInt.asUintN(bits, whole) && whole !== BigInt.asIntN(bits, whole))) {
    throw optionError(option, `give an integer of ${bits} bits; put one above 2^53 in quotes`, sentinel);
  }
  const raw = type.startsWith('u') ? BigInt.asUintN(bits, whole) : BigInt.asIntN(bits, whole);
  return bits === 64 ? raw : Number(raw);
}

/** Returns the function code for writes: 5 or 15 for a coil, 6 or 16 for one register, and 16 for several. */
function toWriteCode(option: string, given: ModbusRegister, size: number): Register['writeCode'] {
  const ofRegisters = size === 1 ? ([6, 16] as const) : ([16] as const);
  const codes = given.coil === undefined ? ofRegisters : ([5, 15] as const);
  const { function: code = codes[0] } = given;
  if (codes.some((one) => one === code)) return code;
  throw optionError(option, `give ${codes.join(' or ')}`, code);
}

/** Returns the fields that a row of this kind may have, besides its address. */
function fieldsOf(area: ModbusArea, { bit, type }: ModbusRegister): readonly string[] {
  if (area === 'coil') return ['write', 'function'];
  if (area === 'discrete') return [];
  if (bit !== undefined) return ['bit'];
  const ofType = type === 'text' ? ['count'] : ['scale', 'offset', 'notAvailable', 'bit'];
  return ['type', 'order', ...ofType, ...(area === 'holding' ? ['write', 'function'] : [])];
}

function isType(name: string): name is Register['type'] {
  return name === 'text' || name in wordCounts;
}

/**
 * Merges adjacent registers into blocks. A block never spans a gap, because many devices refuse an address that they do
 * not have.
 */
export function registersToBlocks(registers: readonly Register[], blockMax = countMax): readonly RegisterBlock[] {
  const blocks: RegisterBlock[] = [];
  const sorted = registers.toSorted((a, b) => areas.indexOf(a.area) - areas.indexOf(b.area) || a.address - b.address);
  for (const register of sorted) {
    const { area, address } = register;
    const end = address + register.count;
    const last = blocks.at(-1);
    if (last?.area === area && address <= last.address + last.count && end - last.address <= blockMax) {
      last.count = Math.max(last.count, end - last.address);
      last.registers.push(register);
    } else blocks.push({ area, address, count: register.count, registers: [register] });
  }
  return blocks;
}

/** Bisects a block that a device has refused. Returns `undefined` if all its properties use the same registers. */
export function splitBlock({ registers }: RegisterBlock): readonly RegisterBlock[] | undefined {
  const ranges = [...new Set(registers.map(rangeOf))];
  if (ranges.length < 2) return undefined;
  const first = new Set(ranges.slice(0, ranges.length >> 1));
  return [true, false].flatMap((isFirst) =>
    registersToBlocks(registers.filter((register) => first.has(rangeOf(register)) === isFirst)),
  );
}

function rangeOf({ address, count: size }: Register): string {
  return `${address}+${size}`;
}
