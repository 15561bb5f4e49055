import type { DeviceRef } from '../../api/device.js';
import type { LinePlan } from './modbus-line.js';
import type { RegisterBlock } from './register-table.js';

/** The units behind one connection. A listener with `units` has one such entry, without a name or a greeting. */
export interface Modem {
  /** The greeting as it is written in the options. */
  readonly name: string;
  readonly greeting: Uint8Array;
  readonly units: readonly { readonly unit: number; readonly device: DeviceRef }[];
}

/** What is polled, and how often. */
export interface ModbusPlan extends LinePlan {
  readonly modems: readonly Modem[];
  readonly blocks: readonly RegisterBlock[];
  readonly everyMs: number;
}

/** Max size of a modem's greeting. */
export const greetingBytesMax = 128;
