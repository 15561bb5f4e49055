/**
 * The requests that a device can send to the cluster: for its desired values, a part of a file, or a pending firmware
 * update. The gateway, which decodes the messages of devices, receives them. Other features implement them through the
 * extension points here.
 */
import type { ExtensionPoint } from '../../../host/feature.ts';
import type { DeviceRef } from './device.ts';
import type { FirmwareOrder } from './firmware-order.ts';

export type { FirmwareOrder } from './firmware-order.ts';

/** A part of a file. It is shorter than requested only at the end of the file. */
export interface FilePart {
  readonly bytes: Uint8Array;
  readonly offset: number;
  readonly fileBytes: number;
}

/**
 * The requests that a device can make to the cluster. A gateway calls these only for a device that the client may speak
 * for, with the device's cluster-wide name and type-checked input. They reject with a `ClusterError`, whose code and
 * message may be sent to the device.
 */
export interface DeviceServices {
  /** All desired values. The version is 0 if there are none. */
  wanted(device: DeviceRef): Promise<{ readonly version: number; readonly values: Readonly<Record<string, unknown>> }>;
  /** A part of the file that the `ticket` of a signed URL opens. */
  file(
    device: DeviceRef,
    part: { readonly ticket: string; readonly offset: number; readonly length: number },
  ): Promise<FilePart>;
  /** The pending firmware order of the device, if it has one. */
  firmware(device: DeviceRef): Promise<FirmwareOrder | undefined>;
}

/** Extension point at which features implement `DeviceServices`. */
export const deviceServices: ExtensionPoint<Partial<DeviceServices>> = { name: 'services for devices' };

/** Takes the services of this cluster, and returns the services that replace them. */
export type OverrideServices = (localServices: Partial<DeviceServices>) => Partial<DeviceServices>;

/** Extension point at which an edge, a cluster that is connected to a central hub, adds the services of that hub. */
export const serviceOverrides: ExtensionPoint<OverrideServices> = { name: 'answers of other clusters for devices' };
