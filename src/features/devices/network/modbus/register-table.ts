import {
  checkFlag,
  checkInteger,
  checkNumber,
  checkObject,
  checkOptionNames,
  checkWord,
  optionError,
} from '../../../../core/option-checks.js';
import { type ModbusArea, type ModbusType, type Register, wordCounts } from './register-values.js';

/** Where a property is in a Modbus device. It has one of the first four fields, with the address as it is sent: from 0. */
export interface ModbusRegister {
  readonly holding?: number;
  readonly input?: number;
  readonly coil?: number;
  readonly discrete?: number;
  /** @defaultValue 'uint16' */
  readonly type?: ModbusType;
  /** The order of the bytes, with A as the highest. `CDAB` has the low word first. @defaultValue 'ABCD' */
  readonly order?: 'ABCD' | 'CDAB' | 'BADC' | 'DCBA';
  /** The value is `raw * scale + offset`. @defaultValue 1 */
  readonly scale?: number;
  /** @defaultValue 0 */
  readonly offset?: number;
  /** Only this bit of one register, from 0 to 15, as a boolean. */
  readonly bit?: number;
  /** The command `write` may change it. @defaultValue false */
  readonly write?: boolean;
}

/** Registers that one request reads. */
export interface RegisterBlock {
  readonly area: ModbusArea;
  readonly address: number;
  count: number;
  readonly registers: Register[];
}

const areas = ['coil', 'discrete', 'holding', 'input'] as const;

/** Checks a table. Throws `invalid-options`. */
export function resolveRegisters(table: Readonly<Record<string, ModbusRegister>>): readonly Register[] {
  const todo = 'give properties with their registers, such as { voltage: { input: 0 } }';
  checkObject('option registers', todo, table);
  const entries = Object.entries(table);
  if (entries.length === 0) throw optionError('option registers', todo, table);
  return entries.map(([name, given]) => resolveRegister(name, given));
}

function resolveRegister(name: string, given: ModbusRegister): Register {
  const option = `option registers.${name}`;
  const todo = 'give exactly one of holding, input, coil and discrete, such as { holding: 0 }';
  checkObject(option, todo, given);
  const [area, other] = areas.filter((one) => given[one] !== undefined);
  if (area === undefined || other !== undefined) throw optionError(option, todo, given);
  checkOptionNames(given, new Set([area, ...fieldsOf(area, given)]), `registers.${name}`);
  const { type = 'uint16', order = 'ABCD', scale = 1, offset = 0, bit, write = false } = given;
  checkWord(`${option}.type`, type, new Set(Object.keys(wordCounts)));
  checkWord(`${option}.order`, order, new Set(['ABCD', 'CDAB', 'BADC', 'DCBA']));
  checkInteger(`${option}.${area}`, given[area], 0, 65_536 - wordCounts[type]);
  checkInteger(`${option}.bit`, bit ?? 0, 0, 15);
  checkNumber(`${option}.scale`, scale, -1e15, 1e15);
  checkNumber(`${option}.offset`, offset, -1e15, 1e15);
  checkFlag(`${option}.write`, write);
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
    const { area, address, count } = register;
    const last = blocks.at(-1);
    if (last?.area === area && address <= last.address + last.count && address + count - last.address <= countMax) {
      last.count = Math.max(last.count, address + count - last.address);
      last.registers.push(register);
    } else blocks.push({ area, address, count, registers: [register] });
  }
  return blocks;
}

const countMax = 125;
