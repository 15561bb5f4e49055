/** Devices whose records are as large as kept commands make them. Their names have one slot, so their states change in one write. */
import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { keyToSlot } from '../../src/state/placement/machine/key-slot.ts';
import { askApi, type MeasuredNode, type Rig } from './rig.ts';
import { open } from './strangers.ts';

const deviceSlots = 1024;

export async function keptCommands(rig: Rig, node: MeasuredNode): Promise<void> {
  const devices: string[] = [];
  for (let at = 0; devices.length < rig.count(33); at += 1) {
    if (keyToSlot(`meter/d${at}`, deviceSlots) === 0) devices.push(`meter/d${at}`);
  }
  const input = rig.list(16_000, () => []);
  await rig.measure('keep 16 commands of 16,000 lists for each of 33 devices', async () => {
    for (const device of devices) {
      await askApi(node, 'devices/put', { device });
      for (const name of rig.list(16, (at) => `c${at}`)) {
        assert.match(await askApi(node, 'devices/command', { device, name, input, ifOffline: 'keep' }), /"kept"/);
      }
    }
  });
  const url = new URL(node.find('tcp'));
  const sockets = await Promise.all(devices.map(() => open(url)));
  const awaitState = async (state: string): Promise<void> => {
    for (const device of devices) {
      while (!(await askApi(node, `devices/get?device=${device}`)).includes(`"state":"${state}"`)) await pause(100);
    }
  };
  await rig.measure('they come online together', async () => {
    const reports = (): Promise<unknown>[] =>
      sockets.map((socket, at) => new Promise((resolve) => socket.write(`${devices[at]}/report {"a":1}\n`, resolve)));
    await node.freezeDuring(() => Promise.all(reports()));
    await awaitState('online');
  });
  await rig.measure('they go offline together', async () => {
    await node.freezeDuring(async () => {
      for (const socket of sockets) socket.destroy();
    });
    await awaitState('offline');
  });
}
