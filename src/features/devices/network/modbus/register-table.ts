import { checkInteger, checkOptionNames, optionError } from '../../../../core/option-checks.js';
import type { Given } from '../../../../config/field.js';
import { boolean, choice, count, fields, number } from '../../../../config/kinds.js';
import { type ModbusArea, type Register, wordCounts } from './register-values.js';

const registerAddress = count({ least: 0, most: 65_535 });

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
  /** How the registers are read as a number. @defaultValue 'uint16' */
  type: choice(Object.keys(wordCounts).filter((name): name is Register['type'] => name in wordCounts)),
  /** The order of the bytes, with A as the highest. `CDAB` has the low word first. @defaultValue 'ABCD' */
  order: choice(['ABCD', 'CDAB', 'BADC', 'DCBA']),
  /** The value is `raw * scale + offset`. @defaultValue 1 */
  scale: number({ least: -1e15, most: 1e15 }),
  /** It is added after `scale`. @defaultValue 0 */
  offset: number({ least: -1e15, most: 1e15 }),
  /** Only this bit of one register, as a boolean. */
  bit: count({ least: 0, most: 15 }),
  /** The command `write` may change it. @defaultValue false */
  write: boolean(),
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

/** Checks that the fields of each register fit together. Throws `invalid-options`. */
export function resolveRegisters(table: Readonly<Record<string, ModbusRegister>>): readonly Register[] {
  const todo = 'give properties with their registers, such as { voltage: { input: 0 } }';
  const entries = Object.entries(table);
  if (entries.length === 0) throw optionError('option registers', todo, table);
  return entries.map(([name, given]) => resolveRegister(name, given));
}

function resolveRegister(name: string, given: ModbusRegister): Register {
  const option = `option registers.${name}`;
  const todo = 'give exactly one of holding, input, coil and discrete, such as { holding: 0 }';
  const [area, other] = areas.filter((one) => given[one] !== undefined);
  if (area === undefined || other !== undefined) throw optionError(option, todo, given);
  checkOptionNames(given, new Set([area, ...fieldsOf(area, given)]), `registers.${name}`);
  const { type = 'uint16', order = 'ABCD', scale = 1, offset = 0, bit, write = false } = given;
  checkInteger(`${option}.${area}`, given[area], 0, 65_536 - wordCounts[type]);
  return { name, area, address: Number(given[area]), count: wordCounts[type], type, order, scale, offset, bit, write };
}

function fieldsOf(area: ModbusArea, { bit }: ModbusRegister): readonly string[] {
  if (area === 'coil') return ['write'];
  if (area === 'discrete') return [];
  if (bit !== undefined) return ['bit'];
  return ['type', 'order', 'scale', 'offset', 'bit', ...(area === 'holding' ? ['write'] : [])];
}

/** Joins neighbours. It never reads across a gap, because many devices refuse an address that they do not have. */
export function registersToBlocks(registers: readonly Register[]): readonly RegisterBlock[] {
  const blocks: RegisterBlock[] = [];
  const sorted = registers.toSorted((a, b) => areas.indexOf(a.area) - areas.indexOf(b.area) || a.address - b.address);
  for (const register of sorted) {
    const { area, address } = register;
    const end = address + register.count;
    const last = blocks.at(-1);
    if (last?.area === area && address <= last.address + last.count && end - last.address <= countMax) {
      last.count = Math.max(last.count, end - last.address);
      last.registers.push(register);
    } else blocks.push({ area, address, count: register.count, registers: [register] });
  }
  return blocks;
}

const countMax = 125;
