/** The charging example as real processes, with a public OCPP client that validates each message in both directions. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { RPCClient } from 'ocpp-rpc';
import { charger, invoice } from '../../examples/charging/contracts.ts';
import { readField } from '../../src/base/errors.ts';
import { clusterAlarms, type ClusterNode, createNode } from '../../src/index.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { drawLabel, eventually, type Program, Programs } from '../integration/process-fixture.ts';

const password = 'only-for-this-example';
const dataKey = 'a data key that is only for this test';
const waitMs = 90_000;

/** A charger with two connectors. Like a real one, it repeats a message until that is confirmed. */
class Charger {
  readonly client: RPCClient;
  /** The limits that it has got, in amperes. */
  readonly limits: unknown[] = [];
  /** The line that the back end must print for each finished charge. */
  readonly invoices: string[] = [];
  /** The messages that the client's schemas of OCPP have refused. */
  readonly violations: unknown[] = [];
  connections = 0;
  readonly #id: string;
  readonly #metersWh = [0, 0, 0];
  #clockMs = Date.now() - 3_600_000;

  constructor(id: string, port: number, secret = password) {
    this.#id = id;
    const options: Partial<ConstructorParameters<typeof RPCClient>[0]> = {
      endpoint: `ws://127.0.0.1:${port}/ocpp`,
      identity: id,
      password: secret,
      protocols: ['ocpp2.0.1', 'ocpp1.6'],
      strictMode: true,
      backoff: { initialDelay: 50, maxDelay: 500, factor: 2, randomisationFactor: 0.25 },
    };
    this.client = new RPCClient(options as ConstructorParameters<typeof RPCClient>[0]);
    this.client.on('open', () => (this.connections += 1));
    this.client.on('strictValidationFailure', (failure: unknown) => this.violations.push(failure));
    this.client.on('badMessage', (failure: unknown) => this.violations.push(failure));
    this.client.handle('SetChargingProfile', ({ params }) => {
      this.limits.push(params?.['csChargingProfiles'].chargingSchedule.chargingSchedulePeriod[0].limit);
      return Promise.resolve({ status: 'Accepted' });
    });
  }

  async call(action: string, payload: object): Promise<unknown> {
    let results: PromiseSettledResult<unknown>[] = [];
    const isConfirmed = async (): Promise<boolean> => {
      results = await Promise.allSettled([this.client.call(action, payload)]);
      assert.deepEqual(this.violations, []);
      return results[0]?.status === 'fulfilled';
    };
    await eventually(`${this.#id} has sent ${action}`, isConfirmed, waitMs);
    return readField(results[0], 'value');
  }

  measure(connectorId: number, celsius: number): Promise<unknown> {
    const sampledValue = [
      { value: String((this.#metersWh[connectorId] ?? 0) / 1000), unit: 'kWh' },
      { value: String(celsius), measurand: 'Temperature', unit: 'Celsius' },
    ];
    return this.call('MeterValues', { connectorId, meterValue: [{ timestamp: this.#tick(), sampledValue }] });
  }

  /** Charges once. Every third charge also sends its start and its stop twice, as after a lost response. */
  async charge(): Promise<void> {
    const number = this.invoices.length;
    const [connectorId, idTag, energyWh] = [1 + (number % 2), `CARD-${number}`, 1000 + number];
    const send = async (action: string, payload: object): Promise<unknown> => {
      const result = await this.call(action, payload);
      if (number % 3 === 0) assert.deepEqual(await this.call(action, payload), result);
      return result;
    };
    const meterStart = this.#metersWh[connectorId] ?? 0;
    assert.deepEqual(await this.call('Authorize', { idTag }), { idTagInfo: { status: 'Accepted' } });
    const started = await send('StartTransaction', { connectorId, idTag, meterStart, timestamp: this.#tick() });
    await this.call('StatusNotification', { connectorId, errorCode: 'NoError', status: 'Charging' });
    const meterStop = (this.#metersWh[connectorId] = meterStart + energyWh);
    await this.measure(connectorId, 40);
    await send('StopTransaction', {
      transactionId: readField(started, 'transactionId'),
      meterStop,
      timestamp: this.#tick(),
    });
    this.invoices.push(`invoice ${this.#id}/${connectorId}/${1 + Math.floor(number / 2)}: ${energyWh} Wh for ${idTag}`);
  }

  #tick(): string {
    return new Date((this.#clockMs += 1000)).toISOString();
  }
}

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}

async function findFreePort(): Promise<number> {
  await using server = createServer();
  return await listen(server);
}

describe('the charging example', () => {
  it('has its rule in the README', () => {
    assert.equal(
      `${readNamedBlock('README.md', 'overheating')}\n`,
      readFileSync('examples/charging/overheating.ts', 'utf8'),
    );
  });
});

describe('the charging example with a public OCPP client @slow', function example() {
  this.timeout(300_000);
  const label = drawLabel();
  const chargers: Charger[] = [];
  const ports: number[] = [];
  const gateways: Program[] = [];
  let [data, balancerPort, turn] = ['', 0, 0];
  let programs: Programs;
  let backend: Program;
  let operator: ClusterNode;
  const balancer = createServer((socket) => {
    pipeline(socket, connect(ports[turn++ % ports.length] ?? 0, '127.0.0.1'), socket, () => socket.destroy());
  });

  const run = (file: string, env: Record<string, string>): Program =>
    programs.runFile(file, [`examples/charging/${file}`], { CLUSTER_LABEL: label, SCALEBUS_DATA_KEY: dataKey, ...env });
  const startGateway = async (index: number): Promise<void> => {
    const gateway = (gateways[index] = run('gateway.ts', { PORT: String(ports[index]) }));
    await gateway.until(/^listening$/m, 0, waitMs);
  };
  const plugIn = async (id: string): Promise<Charger> => {
    if (id !== 'c1') await operator.devices.of(charger).put(id, { secrets: { password } });
    const one = new Charger(id, balancerPort);
    chargers.push(one);
    await one.client.connect();
    const boot = await one.call('BootNotification', { chargePointVendor: 'Test', chargePointModel: 'Box' });
    assert.deepEqual([one.client.protocol, readField(boot, 'status')], ['ocpp1.6', 'Accepted']);
    return one;
  };

  before(async () => {
    programs = new Programs();
    operator = createNode({ name: 'operator', label, dataKey, logger: false });
    data = mkdtempSync(join(tmpdir(), 'scalebus-charging-'));
    backend = run('backend.ts', { DATA: data });
    await backend.until(/^the back end is ready$/m, 0, waitMs);
    for (const index of [0, 1]) {
      ports.push(await findFreePort());
      await startGateway(index);
    }
    balancerPort = await listen(balancer);
    // The command of the example's README, before any other node has used the directory.
    const put = readNamedBlock('examples/charging/README.md', 'password').split(' ').slice(2);
    const command = programs.runFile('scalebus', ['src/cli/main.ts', ...put], { SCALEBUS_LABEL: label });
    assert.equal(await command.exit(waitMs), 0, command.errors);
    await operator.start();
  });

  after(async () => {
    await Promise.all(chargers.map(({ client }) => client.close({ force: true })));
    await operator.stop();
    await programs.stop();
    balancer.close();
    rmSync(data, { recursive: true });
  });

  it('refuses a wrong password, an unknown charger and an unknown card', async () => {
    const known = await plugIn('known');
    await assert.rejects(new Charger('known', balancerPort, 'wrong').client.connect(), { code: 401 });
    await assert.rejects(new Charger('unknown', balancerPort).client.connect(), { code: 401 });
    assert.deepEqual(await known.call('Authorize', { idTag: 'STOLEN' }), { idTagInfo: { status: 'Invalid' } });
    assert.equal(typeof readField(await known.call('Heartbeat', {}), 'currentTime'), 'string');
    await assert.rejects(known.client.call('DataTransfer', { vendorId: 'Test' }), { rpcErrorCode: 'NotImplemented' });
    assert.equal(known.connections, 1);
  });

  it('limits a charger while it is too hot', async () => {
    const hot = await plugIn('hot');
    await hot.measure(1, 75);
    await eventually('the limit', () => hot.limits.length > 0, waitMs);
    assert.partialDeepStrictEqual(await clusterAlarms(operator).list(), {
      alarms: [{ rule: 'overheating', key: 'hot' }],
    });
    await hot.measure(1, 50);
    await eventually('the end of the limit', () => hot.limits.length > 1, waitMs);
    assert.deepEqual([hot.limits, hot.violations], [[6, 32], []]);
    const { properties } = await operator.devices.of(charger).read('hot');
    assert.deepEqual(properties, { model: 'Box', energyWh: 0, temperature: 50 });
  });

  it('bills each charge once with the right energy, while one gateway is restarted and then the other is killed', async () => {
    const fleet: Charger[] = [];
    for (const id of ['c1', 'c2', 'c3', 'c4']) fleet.push(await plugIn(id));
    const done = new AbortController();
    const charging = Promise.all(
      fleet.map(async (one) => {
        while (!done.signal.aborted) await one.charge();
      }),
    );
    const chargeTwice = (): Promise<void> => {
      const counts = fleet.map(({ invoices }) => invoices.length);
      const hasCharged = ({ invoices }: Charger, index: number): boolean => invoices.length >= (counts[index] ?? 0) + 2;
      return eventually('two more charges of each charger', () => fleet.every(hasCharged), waitMs);
    };
    const restart = async (): Promise<void> => {
      for (const [index, signal] of (['SIGTERM', 'SIGKILL'] as const).entries()) {
        await chargeTwice();
        gateways[index]?.kill(signal);
        assert.equal(
          await gateways[index]?.exit(waitMs),
          signal === 'SIGTERM' && process.platform !== 'win32' ? 0 : -2,
        );
        await startGateway(index);
      }
      await chargeTwice();
    };
    await Promise.all([charging, restart().finally(() => done.abort())]);

    assert.ok(fleet.every(({ connections }) => connections > 1));
    const expected = fleet.flatMap(({ invoices }) => invoices);
    const listBilled = (): string[] => backend.out.split('\n').filter((line) => line.startsWith('invoice '));
    await eventually('all invoices', () => listBilled().length >= expected.length, waitMs);
    const isIdle = async (state: 'waiting' | 'running'): Promise<boolean> =>
      (await operator.jobs.list(invoice, { state })).runs.length === 0;
    await eventually('no further invoice', async () => (await isIdle('waiting')) && isIdle('running'), waitMs);
    assert.deepEqual(listBilled().toSorted(), expected.toSorted());
  });
});
