/**
 * The devices to which an account is limited, as `*`, `product/*`, `product/id` or `label=value`. `undefined` means all
 * devices.
 */
export type DeviceScope = readonly string[] | undefined;

/**
 * Whether the scope includes a device by its name alone. Labels are ignored, because a new device has none yet. Pass
 * `product/*` to check a whole product.
 */
export function includesDeviceName(scope: DeviceScope, name: string): boolean {
  const covers = (one: string): boolean =>
    one === '*' || one === name || (one.endsWith('/*') && name.startsWith(one.slice(0, -1)));
  return scope?.some(covers) ?? true;
}

/** Whether the scope has a wildcard, and so allows devices that it does not list by name. */
export function mayAddDevices(scope: DeviceScope): boolean {
  return scope?.some((one) => one === '*' || /^[^/=]+\/\*$/.test(one)) ?? true;
}

/** Throws unless the scope includes the device by name, or might include it by a label. A new device has no labels. */
export function checkInScope(scope: DeviceScope, name: string, isNew: boolean): void {
  if (includesDeviceName(scope, name) || (!isNew && scope?.some((one) => /^[^/=]+=/.test(one)) === true)) return;
  throw new Error(`Your account may use only the devices ${scope?.join(', ')}.`);
}
