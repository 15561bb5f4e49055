import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { SeededRandom } from '../../../../../src/base/random.ts';
import {
  DeviceMachine,
  type DeviceTraits,
} from '../../../../../src/features/devices/simulated/machine/device-machine.ts';
import type { DevicePlan } from '../../../../../src/features/devices/simulated/machine/device-plan.ts';

const file = Buffer.from('0123456789');
const sha256 = createHash('sha256').update(file).digest('hex');
const order = { id: 'o1', title: 'f', version: '2.0', size: file.length, sha256, ticket: 't' };
const usualPlan: DevicePlan = {
  product: {
    name: 'p',
    properties: { target: { type: 'integer', min: 5, max: 5, write: true } },
    commands: { test: { output: { type: 'text', oneOf: ['ok'] } } },
  },
  everyMs: 1e12,
  eventEveryMs: 60_000,
  qos: 0,
  firmware: '1.0',
  firmwareProperty: 'firmware',
  download: 'auto',
  partBytes: 6,
  installMs: 2000,
  createHash: () => createHash('sha256'),
};

/** A machine whose effects become lines. */
class Device {
  readonly machine: DeviceMachine;
  readonly told: string[] = [];
  readonly marks: object[] = [];
  nowMs = 0;
  readonly #lines: string[] = [];

  constructor(plan: Partial<DevicePlan> = {}, traits: Partial<DeviceTraits> = {}) {
    const add = (line: string): void => void this.#lines.push(line.replaceAll('p/d/', '').replaceAll('"', ''));
    const own = { id: 'd', password: undefined, fails: [], random: new SeededRandom(1), ...traits };
    this.machine = new DeviceMachine({ ...usualPlan, ...plan }, own, this.at, {
      connect: (password, filters) => add(`connect ${password ?? '-'} ${filters.join()}`),
      disconnect: () => add('disconnect'),
      subscribe: (filter) => add(`subscribe ${filter}`),
      publish: (topic, json, _qos, mark) => {
        add(`${topic} ${json}`);
        if (mark !== undefined) this.marks.push(mark);
      },
      fetch: (url, offset) => add(`fetch ${url} ${offset}`),
      endFetch: () => undefined,
      emit: ({ kind }) => void this.told.push(kind),
    });
  }

  get at(): { nowMs: number; wallMs: number } {
    return { nowMs: this.nowMs, wallMs: 1e12 + this.nowMs };
  }

  take(): string[] {
    return this.#lines.splice(0);
  }

  /** Goes to the next timer. */
  next(): string[] {
    this.nowMs = this.machine.nextMs;
    this.machine.tick(this.at);
    return this.take();
  }

  connect(): string[] {
    const lines = this.next();
    this.machine.connected(this.at);
    return [...lines, ...this.take()];
  }

  get(topic: string, body: unknown): string[] {
    this.machine.receive(
      this.at,
      `p/d/${topic}`,
      body instanceof Uint8Array ? body : Buffer.from(JSON.stringify(body)),
    );
    return this.take();
  }

  command(name: string, input?: unknown): string[] {
    return this.get(`command/${name}`, { id: 'c', input });
  }
}

function online(plan?: Partial<DevicePlan>, traits?: Partial<DeviceTraits>): Device {
  const device = new Device(plan, traits);
  device.connect();
  return device;
}

describe('a simulated device', () => {
  it('reports immediately and then periodically, and deterministically for a given seed', () => {
    const run = (seed: number): string[] => {
      const product = { name: 'p', events: { door: { data: { type: 'boolean' } } } } as const;
      const device = new Device({ product, everyMs: 10_000 }, { random: new SeededRandom(seed) });
      const lines = device.connect();
      while (device.machine.nextMs <= 60_000) lines.push(...device.next());
      return lines;
    };
    assert.match(run(1).join('\n'), /^connect - command\/\+\nreport \{temperature:[\d.]+,firmware:1.0\}\n/);
    assert.equal(run(1).filter((line) => /^report \{temperature:[\d.]+\}$/.test(line)).length, 6);
    assert.equal(run(1).filter((line) => /^event\/door (true|false)$/.test(line)).length, 1);
    assert.deepEqual(run(1), run(1));
    assert.notDeepEqual(run(1), run(2));
  });

  it('replies to commands according to its model, and keeps written values', () => {
    const device = online();
    assert.deepEqual(device.command('test'), ['reply {id:c,output:ok}']);
    assert.deepEqual(device.command('toString'), ['reply {id:c,error:it has no command toString}']);
    assert.deepEqual(device.command('write', { target: 7 }), [
      'reply {id:c,output:{target:7}}',
      'report {target:7,firmware:1.0}',
    ]);
    assert.deepEqual(device.next(), ['report {target:7}']);
    assert.deepEqual(device.command('read', ['target']), ['reply {id:c,output:{target:7}}']);
    assert.match(device.command('write', 5).join(), /error/);
    assert.match(device.command('firmware', { id: 'o' }).join(), /error:an order has/);
    assert.deepEqual(device.get('command/test', Buffer.from('{')), []);
  });

  it('sends no reports while it is offline, and does not send them later', () => {
    const device = online({ everyMs: 10 });
    device.machine.lost(device.nowMs, 'lost');
    const lines: string[] = [];
    while (!lines.some((line) => line.startsWith('connect'))) lines.push(...device.next());
    device.machine.connected(device.at);
    assert.deepEqual([...lines, ...device.take()], ['connect - command/+', 'report {target:5,firmware:1.0}']);
  });

  it('fails only the operations that it is configured to fail', () => {
    const device = online({}, { fails: ['write'] });
    assert.deepEqual(device.command('write', { target: 7 }), ['reply {id:c,error:simulated failure}']);
    assert.deepEqual(device.command('read'), ['reply {id:c,output:{target:5,firmware:1.0}}']);
    assert.match(
      online({}, { fails: ['command'] })
        .command('test')
        .join(),
      /simulated failure/,
    );
  });

  it('backs off after each failure, until a connection is stable', () => {
    const device = new Device();
    const pauseAfter = (onlineMs: number): number => {
      device.connect();
      device.nowMs += onlineMs;
      device.machine.lost(device.nowMs, 'lost');
      return device.machine.nextMs - device.nowMs;
    };
    for (const mostMs of [1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]) {
      const pauseMs = pauseAfter(100);
      assert.ok(pauseMs >= mostMs / 2 && pauseMs <= mostMs, `${pauseMs} of ${mostMs}`);
    }
    assert.ok(pauseAfter(10_000) <= 1000);
  });

  it('obtains its password with the product secret, even after a lost response and a rejection', () => {
    const device = new Device({ productSecret: 'S' });
    const asking = ['connect S answer/provision', 'ask/provision {id:provision}'];
    assert.deepEqual(device.connect(), asking);
    assert.deepEqual(device.next(), ['disconnect']);
    assert.deepEqual(device.connect(), asking);
    assert.deepEqual(device.get('answer/provision', { error: 'no' }), ['disconnect']);
    assert.deepEqual(device.connect(), asking);
    assert.deepEqual(device.get('answer/provision', { output: { password: 'own' } }), ['disconnect']);
    assert.deepEqual(device.next(), ['connect own command/+']);
    for (const [isRefused, line] of [
      [false, 'connect own command/+'],
      [true, asking[0]],
      [true, 'connect own command/+'],
    ] as const) {
      device.machine.lost(device.nowMs, 'lost', isRefused);
      assert.deepEqual(device.next(), [line]);
    }
  });
});

describe('the firmware update of a simulated device', () => {
  const started = ['reply {id:c}', 'event/firmware {id:o1,state:downloading,percent:0}'];
  const installing = 'event/firmware {id:o1,state:installing}';

  it('downloads in chunks, resumes after a reconnect, and ends with a restart into the new version', () => {
    const device = online();
    const rest = 'ask/file {ticket:t,offset:6,length:4}';
    assert.deepEqual(device.command('firmware', order), [
      ...started,
      'subscribe answer/#',
      'ask/file {ticket:t,offset:0,length:6}',
    ]);
    assert.deepEqual(device.get('answer/file/0', file.subarray(0, 6)), [
      'event/firmware {id:o1,state:downloading,percent:50}',
      rest,
    ]);
    assert.deepEqual(device.get('answer/file/0', file.subarray(0, 6)), []);
    assert.deepEqual(device.command('firmware', order), ['reply {id:c}']);
    for (const mark of device.marks) device.machine.confirmed(mark);
    device.machine.lost(device.nowMs, 'lost');
    assert.deepEqual(device.connect().slice(2), ['subscribe answer/#', rest]);
    assert.deepEqual(device.get('answer/file/6', file.subarray(6)), [installing]);
    assert.deepEqual(device.next(), ['disconnect']);
    assert.deepEqual(device.connect().slice(1), ['report {target:5,firmware:2.0}']);
    assert.deepEqual(device.command('firmware', order), ['reply {id:c}', 'report {target:5,firmware:2.0}']);
    assert.deepEqual(
      device.told.filter((kind) => kind.startsWith('updat')),
      ['updating', 'updated'],
    );
  });

  it('reports its progress in steps of 25 %', () => {
    const device = online({ partBytes: 1 });
    const lines = device.command('firmware', order);
    for (const [at, byte] of file.entries()) lines.push(...device.get(`answer/file/${at}`, Buffer.of(byte)));
    assert.deepEqual(lines.join().match(/(?<=percent:)\d+/g), ['0', '25', '50', '75']);
  });

  it('fails on a SHA-256 mismatch, and resends the failure until the broker has received it', () => {
    const device = online({ partBytes: 100 });
    const failed = 'event/firmware {id:o1,state:failed,error:the file has another SHA-256 than the order}';
    device.command('firmware', order);
    assert.deepEqual(device.get('answer/file/0', Buffer.from('0123456780')), [failed]);
    device.machine.lost(device.nowMs, 'lost');
    assert.deepEqual(device.connect().slice(1), ['report {target:5,firmware:1.0}', failed]);
    assert.deepEqual(device.command('firmware', order), ['reply {id:c}', failed]);
    assert.match(device.command('firmware', { ...order, id: 'o2' }).join(), /id:o2,state:downloading/);
    assert.match(device.get('answer/file/0', Buffer.alloc(11)).join(), /more than 10 bytes/);
  });

  it('retries a chunk that does not arrive, and fails after eight attempts', () => {
    const device = online();
    const lines = [...device.command('firmware', order), ...device.get('answer/file', { error: 'busy' })];
    while (device.machine.update?.isEnded === false) lines.push(...device.next());
    assert.equal(lines.filter((line) => line.startsWith('ask/file')).length, 8);
    assert.match(lines.at(-1) ?? '', /failed: no part within 15 s/);
  });

  it('resumes at the same offset over HTTP, even if the server resends the whole file', () => {
    const device = online();
    assert.deepEqual(device.command('firmware', { ...order, url: 'u' }), [...started, 'fetch u 0']);
    device.machine.update?.receive(0, 0, file.subarray(0, 2));
    device.machine.update?.interrupt(0, 'reset');
    assert.deepEqual(device.next(), ['fetch u 2']);
    device.machine.update?.receive(device.nowMs, 0, file);
    assert.deepEqual(device.take(), [installing]);
  });

  it('can skip the download, is superseded by another order, and fails at the end for a failing device', () => {
    const device = online({ download: 'skip' }, { fails: ['update'] });
    assert.deepEqual(device.command('firmware', order), [...started, installing]);
    device.command('firmware', { ...order, id: 'o2' });
    assert.deepEqual(device.next(), ['event/firmware {id:o2,state:failed,error:simulated failure}']);
    assert.deepEqual(device.told.slice(2), ['order', 'updating', 'order', 'replaced', 'updating', 'update-failed']);
    assert.equal(device.machine.values.version, '1.0');
  });
});
