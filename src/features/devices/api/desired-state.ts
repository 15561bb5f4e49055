/**
 * Status of a device's desired state. `in-sync`: the device has all desired values. `refused`: the device, its protocol
 * or its model has rejected them.
 */
export type WantedState = 'in-sync' | 'pending' | 'refused';

/** When a device counts as having the values of one call of `want`. */
export interface WantOptions {
  /** A reported number may differ by this much, for devices that round. @defaultValue 0 */
  readonly tolerance?: number;
  /**
   * With `delivery`, a property that the device has never reported counts as confirmed when its `write` has succeeded. @defaultValue
   * 'report'
   */
  readonly confirm?: 'report' | 'delivery';
}
