import type { Resolved } from '../../../config/field.ts';
import { choice, number } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';

/**
 * Status of a device's desired state. `in-sync`: the device has all desired values. `refused`: the device, its protocol
 * or its model has rejected them.
 */
export type WantedState = 'in-sync' | 'pending' | 'refused';

export const wantOptions = methodOptions({
  /** A reported number may differ by this much, for devices that round. @defaultValue 0 */
  tolerance: number({ min: 0, max: 1e15, defaultValue: 0 }),
  /**
   * With `delivery`, a property that the device has never reported counts as confirmed when its `write` has succeeded.
   * @defaultValue 'report'
   */
  confirm: choice(['report', 'delivery'], { defaultValue: 'report' }),
});

/** When a device counts as having the values of one call of `want`. */
export interface WantOptions extends Partial<Resolved<typeof wantOptions>> {}
