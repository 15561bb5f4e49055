import type { Unlisten } from '../base/listeners.ts';
import type { Duration } from '../config/units.ts';
import type { Given } from '../config/field.ts';
import type { waitOptions } from './method-options.ts';

/** Something that must be ready before a node accepts devices. */
export interface StartupPart {
  readonly name: string;
  readonly state: 'starting' | 'ready' | 'failed';
  /** Why the part failed. */
  readonly reason?: string;
}

/** The start order of a node. Gateways and brokers begin to listen when all parts are ready. */
export interface Startup {
  /**
   * Adds a part, which is ready when the promise resolves. It counts as failed if the promise rejects, and while it is
   * later than `timeout` (default 1 min). A part with the same name is replaced.
   */
  add(name: string, ready: Promise<unknown>, timeout?: Duration | number): void;
  parts(): readonly StartupPart[];
  /** Resolves when all parts are ready. Rejects with `unavailable` as soon as a part has failed, and with `stopped`. */
  whenReady(options?: Given<typeof waitOptions>): Promise<void>;
  /** Calls the listener after each change of a part. */
  listen(listener: () => void): Unlisten;
}
