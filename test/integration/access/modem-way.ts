import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { productsOf } from '../../../src/features/devices/api/node-products.ts';
import { rtuFrames } from '../../../src/features/devices/network/modbus/modbus-frames.ts';
import { type DeviceListenerOptions, startListener } from '../../../src/index.ts';
import { eventually } from '../process-fixture.ts';
import type { Site } from './site.ts';
import { defineWay, onlyDevices, type Way } from './way.ts';

const reportsOf = (site: Site, id: string): number =>
  site.published.filter((topic) => topic === `/device/well/${id}/message/property/report`).length;

/** Lets modems dial in. Each has the units that it lists, and answers for all of them. */
async function dial(
  site: Site,
  units: Readonly<Record<string, readonly string[]>>,
  options: DeviceListenerOptions = {},
): Promise<void> {
  for (const id of Object.values(units).flat()) await site.node.devices.put(`well/${id}`);
  const toUnits = (ids: readonly string[]): Record<number, string> =>
    Object.fromEntries(ids.map((id, index) => [index + 1, `well/${id}`]));
  const listener = await startListener(site.node, {
    listen: 'modbus://127.0.0.1:0',
    rtu: true,
    everyMs: 100,
    modems: Object.fromEntries(Object.entries(units).map(([greeting, ids]) => [greeting, toUnits(ids)])),
    registers: { level: { holding: 0 } },
    ...options,
  });
  site.onEnd(() => listener.stop());
  for (const greeting of Object.keys(units)) {
    const socket = connect(Number(listener.address.split(':').at(-1)), '127.0.0.1');
    site.onEnd(() => socket.destroy());
    socket.on('data', ([unit = 0]: Buffer) => socket.write(rtuFrames.write({ id: 0, unit, body: level })));
    socket.write(greeting);
  }
}

const level = Uint8Array.of(3, 2, 0, 7);

/** Units are polled in turn, so after three reports of one, the others have had their chance. */
function passPolls(site: Site, id: string): Promise<unknown> {
  const before = reportsOf(site, id);
  return eventually(`${id} reports`, () => reportsOf(site, id) >= before + 3);
}

/** The row of modems that dial in. A greeting is their login. */
export const modemWay: Way = defineWay({
  enter: async (site, name) => {
    await site.node.resources.apply([{ file: 'well.yaml', text: '{ kind: product, name: well, ifUnknown: refuse }' }]);
    await eventually('the product is known', () => productsOf(site.node).find('well') !== undefined);
    return { own: name, other: `${name}-other`, far: `${name}-far` };
  },
  rights: {
    speak: async ({ own, other }, site) => {
      const allows = ({ id }: { readonly id: string }): boolean => id === own;
      await dial(site, { [own]: [own, other] }, { authenticate: () => ({ kind: 'admitted', allows }) });
      await passPolls(site, own);
      return [true, reportsOf(site, other) > 0];
    },
  },
  untried: onlyDevices,
  scope: 'a modem has the units that the options give it',
  quota: async ({ own, other, far }, site) => {
    await dial(site, { [own]: [own, other], [`far-${own}`]: [far] }, { quotas: { devicesMax: 1 } });
    // Each modem has a quota of its own.
    await Promise.all([passPolls(site, own), passPolls(site, far)]);
    return [true, reportsOf(site, other) > 0];
  },
  revoke: async ({ own, other }, site) => {
    await dial(site, { [own]: [own, other] });
    await passPolls(site, own);
    await site.withinSecond(async () => {
      await site.node.devices.put(`well/${own}`, { disabled: true });
      await eventually('the unit is offline', () => site.published.includes(`/device/well/${own}/offline`));
    });
    const before = reportsOf(site, own);
    await passPolls(site, other);
    assert.equal(reportsOf(site, own), before);
  },
});
