import { perNode } from '../../../host/host-of.js';
import type { DeviceMessage, DeviceRef } from './device.js';

/**
 * Hooks through which firmware rollouts influence the device code, which cannot import them. With `keep`, a rollout
 * stores a device's progress message before that is acknowledged. With `isUpdating`, it delays the writes of desired
 * values to a device. Each hook is unset while no rollout needs it.
 */
export interface MessageHold {
  /**
   * Called for each report and event at QoS 1 or 2. Returns `undefined` if the acknowledgement need not wait. Resolves
   * with false if the device must resend the message. Never rejects.
   */
  keep?: ((device: DeviceRef, message: DeviceMessage) => Promise<boolean> | undefined) | undefined;
  /** Checks whether a write would now disrupt a firmware update of the device. Never rejects. */
  isUpdating?: ((name: string) => Promise<boolean>) | undefined;
}

/** The hooks of a node, shared by all its gateways and its desired state. */
export const messageHoldOf = perNode('hold of device messages', (): MessageHold => ({}));
