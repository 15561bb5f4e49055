import type { ProductModel } from '../../api/product.ts';

/**
 * An operation that fails on the failing devices: `update` does not install, and `write` and `command` reply with an
 * error.
 */
export type SimulatedFailure = 'update' | 'write' | 'command';

/** Custom behavior of one simulated device. */
export interface DeviceBehavior {
  /**
   * Called before each report, with the time since the last call. The result replaces the values with these names. If
   * it throws, all devices stop.
   */
  measure?(elapsedMs: number): Readonly<Record<string, unknown>>;
  /**
   * Gets each command except `read`, `write` and `firmware`. It returns the output, or throws to refuse. The device
   * then reports.
   */
  command?(name: string, input: unknown): unknown;
}

/** Something that a simulated device did. */
export type SimulatedEvent =
  | { readonly kind: 'online' | 'offline' | 'report' | 'event' | 'command' | 'write' | 'refusal' }
  | { readonly kind: 'provisioned'; readonly password: string }
  /** `isRepeated` is true if the device's previous order had the same id. */
  | { readonly kind: 'order'; readonly id: string; readonly isRepeated: boolean }
  /** Each update that has begun ends exactly once. `replaced` means that another order superseded it. */
  | { readonly kind: 'updating' | 'updated' | 'replaced'; readonly id: string }
  | { readonly kind: 'update-failed'; readonly id: string; readonly why: string }
  /** The device could not connect, or has lost its connection. */
  | { readonly kind: 'problem'; readonly why: string };

/** An incremental SHA-256 hash. */
export interface RunningHash {
  update(bytes: Uint8Array): unknown;
  digest(encoding: 'hex'): string;
}

/** Settings that all devices of a simulation share. */
export interface DevicePlan {
  readonly product: ProductModel;
  /** The provisioning secret, with which a device without a password obtains one. */
  readonly productSecret?: string | undefined;
  /** The interval between reports. */
  readonly everyMs: number;
  readonly eventEveryMs: number;
  readonly qos: 0 | 1;
  /** The initial firmware version, which is reported in the property `firmwareProperty`. */
  readonly firmware: string;
  readonly firmwareProperty: string;
  /** `auto` downloads by HTTP if the update command has a URL, and otherwise over MQTT. `skip` downloads nothing. */
  readonly download: 'auto' | 'mqtt' | 'skip';
  /** The chunk size for downloads over MQTT. */
  readonly partBytes: number;
  readonly installMs: number;
  readonly createHash: () => RunningHash;
}

/** An instant on both the monotonic clock and the wall clock. */
export interface Moment {
  readonly nowMs: number;
  readonly wallMs: number;
}

/** Whether a name can be one level of a topic in the JSON protocol. */
export function isTopicLevel(name: string): boolean {
  return /^[^/+#\p{Cc}\p{Cs}]+$/u.test(name) && name.length <= 64;
}
