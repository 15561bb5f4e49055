import type { ExtensionPoint } from '../../../host/feature.js';
import type { DeviceRef } from './device.js';
import type { FirmwareOrder } from './firmware-order.js';

export type { FirmwareOrder } from './firmware-order.js';

/** A part of a file. It is shorter than was asked only at the end of the file. */
export interface FilePart {
  readonly bytes: Uint8Array;
  readonly offset: number;
  readonly fileBytes: number;
}

/**
 * What a device can ask the cluster. A gateway asks only for a device that the client may speak for, by its name in the cluster, and has
 * checked the types of the input. An answer rejects with a `ClusterError`, whose code and message the device may get.
 */
export interface DeviceServices {
  /** All desired values. The version is 0 if there are none. */
  wanted(device: DeviceRef): Promise<{ readonly version: number; readonly values: Readonly<Record<string, unknown>> }>;
  /** A part of the file that a ticket opens. */
  file(
    device: DeviceRef,
    part: { readonly ticket: string; readonly offset: number; readonly length: number },
  ): Promise<FilePart>;
  /** The open order of the device, if it has one. */
  firmware(device: DeviceRef): Promise<FirmwareOrder | undefined>;
}

/** Features add their answers here. */
export const deviceServices: ExtensionPoint<Partial<DeviceServices>> = { name: 'services for devices' };

/** Gets the answers of this cluster, and returns those that take their place. */
export type AddAnswers = (own: Partial<DeviceServices>) => Partial<DeviceServices>;

/** An edge adds the answers of its hub here. */
export const addedAnswers: ExtensionPoint<AddAnswers> = { name: 'answers of other clusters for devices' };
