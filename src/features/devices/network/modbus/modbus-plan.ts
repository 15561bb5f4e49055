import type { DeviceRef } from '../../api/device.ts';
import type { LinePlan } from './modbus-line.ts';
import type { RegisterBlock } from './register-table.ts';

/**
 * The Modbus devices (units) behind one connection. A modem dials in to the node and identifies itself by its greeting,
 * the first bytes that it sends. A listener with the option `units` has one such entry, without a name or a greeting.
 */
export interface Modem {
  /** The greeting as it is written in the options. */
  readonly name: string;
  readonly greeting: Uint8Array;
  readonly units: readonly { readonly unit: number; readonly device: DeviceRef }[];
}

/**
 * The validated configuration of a Modbus listener. Every `everyMs`, each unit is polled for all `blocks`. A block is a
 * range of registers that one request reads.
 */
export interface ModbusPlan extends LinePlan {
  readonly modems: readonly Modem[];
  readonly blocks: readonly RegisterBlock[];
  readonly everyMs: number;
}

/** Max size of a modem's greeting. */
export const greetingBytesMax = 128;
