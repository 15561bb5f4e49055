import { address } from '../../data/addresses.ts';
import { get, type Loaded } from '../../data/api.ts';
import { useLoad } from '../../data/use-load.ts';
import type { SiteDevice } from './site-rows.ts';

/** Maximum number of devices that a site page loads. The page shows a notice if there are more. */
export const siteDevicesMax = 10_000;

/**
 * Polls the devices that the console's Sites pages group by label. It loads up to `siteDevicesMax` of those that the
 * session may see, and sets `isCut` if there are more. A `label` such as `site=north` limits them to one site.
 */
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
