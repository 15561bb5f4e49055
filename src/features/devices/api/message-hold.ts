import { perNode } from '../../../host/host-of.js';
import type { DeviceMessage, DeviceRef } from './device.js';

/** Lets a later feature keep a message of a device before it is acknowledged, and delay the desired values of a device. */
export interface MessageHold {
  /** Gets each report and event at QoS 1 or 2. `undefined` if it needs no wait. With false the device must send it again. It never rejects. */
  keep?: ((device: DeviceRef, message: DeviceMessage) => Promise<boolean> | undefined) | undefined;
  /** Says whether a write would now break a firmware update of the device. It never rejects. */
  isUpdating?: ((name: string) => Promise<boolean>) | undefined;
}

/** All gateways of a node and its desired state share it. */
export const messageHoldOf = perNode('hold of device messages', (): MessageHold => ({}));
