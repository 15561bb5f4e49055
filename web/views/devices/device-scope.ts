/** The devices to which an account is limited: `*`, `product/*`, `product/id` or `label=value`. `undefined` for all. */
export type DeviceScope = readonly string[] | undefined;

/** Says whether a name is in the scope whatever its labels are. A new device has no labels yet. With `product/*` it asks for a whole product. */
export function hasName(scope: DeviceScope, name: string): boolean {
  const covers = (one: string): boolean =>
    one === '*' || one === name || (one.endsWith('/*') && name.startsWith(one.slice(0, -1)));
  return scope?.some(covers) ?? true;
}

/** Says whether the scope allows devices that it does not name yet. */
export function mayAddDevices(scope: DeviceScope): boolean {
  return scope?.some((one) => one === '*' || /^[^/=]+\/\*$/.test(one)) ?? true;
}

/** Throws unless the device is in the scope, or may be there by a label. */
export function checkInScope(scope: DeviceScope, name: string, isNew: boolean): void {
  if (hasName(scope, name) || (!isNew && scope?.some((one) => /^[^/=]+=/.test(one)) === true)) return;
  throw new Error(`Your account may use only the devices ${scope?.join(', ')}.`);
}
