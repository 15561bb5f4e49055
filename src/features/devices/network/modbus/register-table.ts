/**
 * The option `registers` of a Modbus listener, which maps each property of a device to its address and data type. This
 * file declares and validates that table, and groups its rows into blocks, so that a poll needs few requests.
 */
import { checkInteger, optionError } from '../../../../base/option-checks.ts';
import type { Given } from '../../../../config/field.ts';
import { boolean, choice, count, either, fields, list, number, text } from '../../../../config/kinds.ts';
import { checkOptionNames } from '../../../../config/option-names.ts';
import { type ModbusArea, type Register, wordCounts } from './register-values.ts';

/** Max registers in one read request, according to the Modbus standard. */
const countMax = 125;
const registerAddress = count({ min: 0, max: 65_535 });

/**
 * Where a property is in a Modbus device. It has one of the first four fields, with the address as it is sent: from 0.
 */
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
  /**
   * Raw values that mean "not available", such as `0x8000` or `-1`. They are read as `null`. Write one above 2^53 as a
   * string.
   */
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
  const remedy = 'give properties with their registers, such as { voltage: { input: 0 } }';
  const entries = Object.entries(table);
  if (entries.length === 0) throw optionError('option registers', remedy, table);
  const registers = entries.map(([name, row]) => resolveRegister(name, row));
  // A value must fit into one request, or its parts could belong to different measurements.
  const oversized = registers.find((register) => register.count > blockMax);
  if (oversized !== undefined) {
    throw optionError('option blockMax', `give at least ${oversized.count} for ${oversized.name}`, blockMax);
  }
  return registers;
}

function resolveRegister(name: string, row: ModbusRegister): Register {
  const option = `option registers.${name}`;
  const remedy = 'give exactly one of holding, input, coil and discrete, such as { holding: 0 }';
  const [area, secondArea] = areas.filter((one) => row[one] !== undefined);
  if (area === undefined || secondArea !== undefined) throw optionError(option, remedy, row);
  checkOptionNames(row, new Set([area, ...fieldsOf(area, row)]), `registers.${name}`);
  const { type = 'uint16', order = 'ABCD', scale = 1, offset = 0, bit, write = false } = row;
  const size = type === 'text' ? row.count : wordCounts[type];
  if (size === undefined) throw optionError(`${option}.count`, 'give the number of registers of the text', size);
  if (type === 'text' && order !== 'ABCD' && order !== 'BADC') {
    throw optionError(`${option}.order`, 'give ABCD or BADC for a string', order);
  }
  checkInteger(`${option}.${area}`, row[area], 0, 65_536 - size);
  const writeCode = toWriteCode(`${option}.function`, row, size);
  const sentinels = [row.notAvailable ?? []].flat();
  const notAvailable = sentinels.map((sentinel) => toSentinel(`${option}.notAvailable`, sentinel, type, size));
  const address = Number(row[area]);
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
  const isInteger =
    typeof sentinel === 'number' ? Number.isSafeInteger(sentinel) : /^(?:-?\d{1,20}|0x[\da-f]{1,16})$/i.test(sentinel);
  const integer = isInteger ? BigInt(sentinel) : undefined;
  if (
    integer === undefined ||
    (integer !== BigInt.asUintN(bits, integer) && integer !== BigInt.asIntN(bits, integer))
  ) {
    throw optionError(option, `give an integer of ${bits} bits; put one above 2^53 in quotes`, sentinel);
  }
  const raw = type.startsWith('u') ? BigInt.asUintN(bits, integer) : BigInt.asIntN(bits, integer);
  return bits === 64 ? raw : Number(raw);
}

/** Returns the function code for writes: 5 or 15 for a coil, 6 or 16 for one register, and 16 for several. */
function toWriteCode(option: string, row: ModbusRegister, size: number): Register['writeCode'] {
  const registerCodes = size === 1 ? ([6, 16] as const) : ([16] as const);
  const codes = row.coil === undefined ? registerCodes : ([5, 15] as const);
  const { function: code = codes[0] } = row;
  if (codes.some((one) => one === code)) return code;
  throw optionError(option, `give ${codes.join(' or ')}`, code);
}

/** Returns the fields that a row of this kind may have, besides its address. */
function fieldsOf(area: ModbusArea, { bit, type }: ModbusRegister): readonly string[] {
  if (area === 'coil') return ['write', 'function'];
  if (area === 'discrete') return [];
  if (bit !== undefined) return ['bit'];
  const typeFields = type === 'text' ? ['count'] : ['scale', 'offset', 'notAvailable', 'bit'];
  return ['type', 'order', ...typeFields, ...(area === 'holding' ? ['write', 'function'] : [])];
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
  const firstHalf = new Set(ranges.slice(0, ranges.length >> 1));
  return [true, false].flatMap((isFirst) =>
    registersToBlocks(registers.filter((register) => firstHalf.has(rangeOf(register)) === isFirst)),
  );
}

function rangeOf({ address, count: size }: Register): string {
  return `${address}+${size}`;
}
