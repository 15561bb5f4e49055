/**
 * What a firmware rollout learns from its devices, independent of their protocol. An order is the message that
 * instructs a device to update.
 */

/** The progress that a device reports during its update. */
export interface Progress {
  readonly state: 'downloading' | 'installing' | 'failed';
  readonly percent?: number | undefined;
  readonly error?: string | undefined;
  /** Id of the order to which the progress belongs, if the protocol includes it. */
  readonly orderId?: string | undefined;
  readonly version?: string | undefined;
}

/** The firmware version and update progress that were parsed from one device message. */
export interface FirmwareStatus {
  /** The version that the device is running. */
  readonly version?: string | undefined;
  readonly progress?: Progress | undefined;
}

/** Progress with the wall-clock time at which a node recorded it. */
export interface RecordedProgress extends Progress {
  readonly atMs: number;
}

/** The result of checking a device: its state as far as the cluster knows it. */
export interface DeviceSnapshot {
  readonly isOnline: boolean;
  readonly hasVersion: boolean;
  /** The reason why the device no longer belongs to the rollout. */
  readonly leftBecause?: string | undefined;
  /** Name of a newer rollout whose filter selects the device. */
  readonly newer?: string | undefined;
  /** The recorded progress, oldest first. */
  readonly progress: readonly RecordedProgress[];
  /** True if a node did not respond, so that `progress` may be incomplete. */
  readonly isPartial?: boolean | undefined;
}

/** The result of sending an order. `taken` means accepted, and `unknown` that it may have arrived. */
export type SendOutcome =
  | { readonly kind: 'taken' | 'unknown' | 'unsent' }
  | { readonly kind: 'refused'; readonly reason: string };

/** Device behaviour that is specific to one protocol. */
export interface DeviceQuirks {
  /** The devices request each chunk, and may silently abandon a download when a request is lost. */
  readonly dropsDownload?: boolean;
  /** After a failure without a reason, the devices may request their order again and restart the update. */
  readonly retriesItself?: boolean;
}
