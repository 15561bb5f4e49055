import assert from 'node:assert/strict';
import type { WallMs } from '../../../../src/base/clock.ts';
import { readField } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { DecodedItem } from '../../../../src/features/devices/api/device.ts';
import { DeviceGateway } from '../../../../src/features/devices/gateway/device-gateway.ts';
import { JsonProtocol } from '../../../../src/features/devices/gateway/json-protocol.ts';
import { SessionTable } from '../../../../src/features/devices/session/session-table.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { FakeComponent } from '../fake-client.ts';
import { PlainCluster } from '../plain-bus.ts';
import { createPlainHost } from '../plain-host.ts';

const device = { product: 'p', id: 'd' };
const report: DecodedItem = { kind: 'report', device, properties: {} };
const event: DecodedItem = { kind: 'event', device, event: 'pulse', data: 1 };

/** Only the product `p` can have a history. */
async function startGateway(isOn = true) {
  const clock = new Simulator({ seed: 1 });
  const bus = new PlainCluster(clock).bus('n1');
  const component = new FakeComponent();
  const startMs = clock.wallMs();
  const wall = { afterMs: 0 };
  clock.wallMs = () => (startMs + wall.afterMs) as WallMs;
  const kept: { readonly afterMs: number; readonly id: string | undefined }[] = [];
  const drops: string[] = [];
  let items: readonly DecodedItem[] = [];
  const gateway = new DeviceGateway({
    bus,
    durablePublisher: {
      isDurable: true,
      isNeeded: () => true,
      keep: async (_topic, value, options) => {
        kept.push({ afterMs: Number(readField(value, 'timeMs')) - startMs, id: options?.id });
        return { kind: 'kept', reached: 1, missing: 0 };
      },
    },
    history: { isOn, isRecorded: (product) => isOn && product === 'p' },
    component,
    protocol: Object.assign(new JsonProtocol(), { decode: () => items }),
    sessions: new SessionTable(),
    clock,
    random: clock.random,
    logger: silentLogger,
    host: Object.assign(createPlainHost(bus, clock, 'n1'), {
      reportDrop: (_device: unknown, why: string) => void drops.push(why),
    }),
  });
  await gateway.start();
  let clients = 0;
  /** Sends the items on a new connection, and gives their times, counted from the start. */
  const send = async (given: readonly DecodedItem[], more: { id?: string } = {}): Promise<number[]> => {
    items = given;
    const client = component.connect(`c${(clients += 1)}`);
    const before = kept.length;
    client.say('frame', '', { qos: 1, ...more });
    assert.equal(await client.outcome, 'taken');
    return kept.slice(before).map(({ afterMs }) => afterMs);
  };
  return { send, wall, startMs, kept, drops };
}

describe('the timestamps that a gateway assigns to messages', () => {
  it('are unique for the reports and events of a device, even across its connections', async () => {
    const { send, wall } = await startGateway();
    assert.deepEqual(await send([report, event, event]), [0, 1, 2]);
    assert.deepEqual(await send([report, { ...report, device: { product: 'p', id: 'other' } }]), [3, 0]);
    wall.afterMs = 50;
    assert.deepEqual(await send([report]), [50]);
  });

  it('are unique if the clock of the device is not set, and do not replace a valid device timestamp', async () => {
    const { send, startMs } = await startGateway();
    const [unset, own] = [5, startMs].map((timeMs) => ({ ...report, timeMs }));
    assert.ok(unset !== undefined && own !== undefined);
    assert.deepEqual(await send([unset, unset, own, own]), [0, 1, 0, 0]);
  });

  it('are the plain clock time if there is no history', async () => {
    const other = { ...report, device: { product: 'q', id: 'd' } };
    assert.deepEqual(await (await startGateway(false)).send([report, report]), [0, 0]);
    assert.deepEqual(await (await startGateway()).send([other, other]), [0, 0]);
  });

  it('stop ten seconds ahead of the clock, and each message beyond is reported', async () => {
    const { send, wall, drops } = await startGateway();
    for (let count = 0; count < 100; count += 1) await send(Array.from({ length: 100 }, () => report));
    assert.deepEqual([await send([report, report, report]), drops.length], [[10_000, 10_000, 10_000], 2]);
    wall.afterMs = 10_000;
    assert.deepEqual(await send([report]), [10_001]);
    wall.afterMs = 10_001;
    assert.deepEqual(await send([report]), [10_002]);
  });

  it('follow a clock that is set far back', async () => {
    const { send, wall, drops } = await startGateway();
    await send([report]);
    wall.afterMs = -60_000;
    assert.deepEqual([await send([report, report]), drops], [[-60_000, -59_999], []]);
  });

  it('stay the same for a repeat, and are not part of the id by which another gateway detects it', async () => {
    const [one, other] = [await startGateway(), await startGateway()];
    other.wall.afterMs = 7;
    const timesMs = [];
    for (const { send } of [one, one, other]) timesMs.push(await send([report], { id: 'm1' }));
    assert.deepEqual(timesMs, [[0], [0], [7]]);
    const [first, ...repeats] = [...one.kept, ...other.kept].map(({ id }) => id);
    assert.ok(first !== undefined);
    assert.deepEqual(repeats, [first, first]);
  });
});
