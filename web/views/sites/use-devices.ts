import { address } from '../../data/addresses.js';
import { get, type Loaded } from '../../data/api.js';
import { useLoad } from '../../data/use-load.js';
import type { SiteDevice } from './site-rows.js';

/** The devices that a page of sites reads. It says so if there are more. */
export const siteDevicesMax = 10_000;

/** The first devices that the session may see; with `label`, only those that have it. */
export function useDevices(label = ''): Loaded<{ readonly devices: readonly SiteDevice[]; readonly isCut: boolean }> {
  const load = async (): Promise<{ devices: readonly SiteDevice[]; isCut: boolean }> => {
    const devices: SiteDevice[] = [];
    let after: string | undefined = '';
    while (after !== undefined && devices.length < siteDevicesMax) {
      const page: { readonly devices: readonly SiteDevice[]; readonly next?: string } = await get(
        address('devices', { label, after, limit: 1000 }),
      );
      devices.push(...page.devices);
      after = page.next;
    }
    return { devices, isCut: after !== undefined };
  };
  return useLoad(label, load, 10_000);
}
