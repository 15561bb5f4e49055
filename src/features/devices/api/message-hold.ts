import { perNode } from '../../../host/host-of.ts';
import type { DeviceMessage, DeviceRef } from './device.ts';

/**
 * Hooks through which firmware rollouts influence the device code, which cannot import them. Each hook is unset while
 * no rollout needs it.
 */
export interface RolloutHooks {
  /**
   * Lets a rollout store a device's message about the progress of its update before that message is acknowledged.
   * Called for each report and event at QoS 1 or 2. Returns `undefined` if the acknowledgement need not wait. Resolves
   * with false if the device must resend the message. Never rejects.
   */
  storeProgress?: ((device: DeviceRef, message: DeviceMessage) => Promise<boolean> | undefined) | undefined;
  /**
   * Checks whether the device is updating its firmware. Its desired values are then written later, so that the write
   * does not disrupt the update. Never rejects.
   */
  isUpdating?: ((name: string) => Promise<boolean>) | undefined;
}

/** The hooks of a node, shared by all its gateways and its desired state. */
export const rolloutHooksOf = perNode('hold of device messages', (): RolloutHooks => ({}));
