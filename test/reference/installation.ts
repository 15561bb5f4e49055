import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { IClientOptions, MqttClient } from 'mqtt';
import { guideBlock, type MachineName, machineNames, Machines, type Version, waitMs } from './machines.ts';
import { connectPersistently, Meter } from './meter.ts';
import { OutsideServer } from './outside-server.ts';
import { findMissing, findReports, type Report } from './reports-checker.ts';

/** The nodes that the installation begins with. */
export const firstNodes = ['a', 'b', 'c'] as const;

/** The password of all devices and accounts. */
export const password = 'the password of the test';
/** The user name of each device. Those whose id begins with `t` belong to the tenant. */
const logins = {
  m1: 'meter/m1',
  m2: 'meter/m2',
  m3: 'meter/m3',
  m4: 'meter/m4',
  t1: 'tenant--acme.meter/t1',
  t2: 'fleet@acme',
};
const reportEveryMs = 400;
/** So each step of a test covers at least one alarm and one job of each device. */
const stepReports = 5;

/** A place that must get acknowledged reports. */
interface Destination {
  readonly name: string;
  /** It must get these reports, and no others. */
  readonly selects: (report: Report) => boolean;
  readonly read: () => unknown;
}

const ofTenant = ({ id }: Report): boolean => id.startsWith('t');
const ofOperator = (report: Report): boolean => !ofTenant(report);
const isFifth = (report: Report): boolean => ofOperator(report) && report.n % 5 === 0;

/**
 * The cluster of docs/guide/production.md with everything on: TLS on all ports, the resources of `resources.yaml`, the consumer and the job of
 * `back-end.js`, and MQTT clients that report all the time. A test does something to its `machines`, and then calls `checkNothingLost`.
 */
export class Installation {
  readonly machines: Machines = new Machines();
  readonly outside: OutsideServer = new OutsideServer();
  readonly #meters: Meter[] = [];
  readonly #subscribed: unknown[] = [];
  readonly #givenUp: Report[] = [];
  #subscriber: MqttClient | undefined;
  #subscriberError: Error | undefined;

  /** Every report that a device has had acknowledged so far. */
  get acknowledged(): readonly Report[] {
    return this.#meters.flatMap(({ id, acknowledged }) => Array.from({ length: acknowledged }, (_, n) => ({ id, n })));
  }

  /** How many requests the bridge and the receiver have made. */
  get sentCount(): number {
    return this.outside.bodiesOf('/bridge').length + this.outside.bodiesOf('/receiver').length;
  }

  async start(version: Version, names: readonly MachineName[] = firstNodes, config?: string): Promise<void> {
    const { machines } = this;
    await Promise.all([machines.prepare(), this.outside.start()]);
    machines.env['OUTSIDE'] = this.outside.url;
    for (const name of names) {
      this.configure(name, config);
      machines.start(name, version);
    }
    await this.untilReady(...names);
    const resources = readFileSync(join(import.meta.dirname, 'resources.yaml'), 'utf8');
    machines.folder.write('resources.yaml', resources.replaceAll('OUTSIDE', this.outside.url));
    await machines.type('npx scalebus apply -f resources.yaml --wait --timeout 90s', 'a', version);
    for (const device of Object.values(logins).filter((user) => user.includes('/'))) {
      await machines.type(`npx scalebus device put ${device} --secret 'password=${password}'`, 'a', version);
    }
    await this.#connectClients();
  }

  /** Writes the config file of the guide, or a changed one, with the settings that its checklist for security adds. */
  configure(name: MachineName, config: string = guideBlock('node.yaml')): void {
    const [cert, key] = ['pem', 'key'].map((ending) => join(this.machines.folder.path, `${name}.${ending}`));
    const lines = [
      config.replace('mqtt: ', 'mqtt: mqtts://').replace(/^mqttPasswords:.*\n/m, ''),
      `mqttBroker: ${JSON.stringify({ tls: { cert, key }, logins: [{ kind: 'devices' }, { kind: 'accounts' }] })}`,
      'devices: [json, tasmota]',
      `httpCert: ${cert}`,
      `httpKey: ${key}`,
      // A node on loopback would choose the short timeouts of `local`.
      'profile: lan',
      `load: [${join(import.meta.dirname, 'back-end.js')}]`,
    ];
    this.machines.configure(name, lines.join('\n'));
  }

  async untilReady(...names: readonly MachineName[]): Promise<void> {
    for (const name of names) {
      await this.machines.type(guideBlock('ready').replace('http://10.0.0.1', `https://${this.machines.hostOf(name)}`));
    }
  }

  /** Waits until each device has had some more reports acknowledged. */
  async untilDevicesProceed(): Promise<void> {
    const goals = this.#meters.map((meter) => ({ meter, goal: meter.acknowledged + stepReports }));
    await untilNoFault(200, () =>
      goals.flatMap(({ meter, goal }) =>
        meter.acknowledged < goal ? `${meter.id} gets no acknowledgement; last error: ${meter.lastError?.message}` : [],
      ),
    );
  }

  /** Stops expecting reports that a procedure loses by design, as a restore does with those after its backup. */
  giveUp(reports: readonly Report[]): void {
    this.#givenUp.push(...reports);
  }

  /** Fails unless the devices are served, and each destination gets every acknowledged report that it selects, and none that it does not. */
  async checkNothingLost(): Promise<void> {
    await this.untilDevicesProceed();
    const { acknowledged } = this;
    for (const { name, selects, read } of this.#listDestinations()) {
      await untilNoFault(1000, async () => {
        const arrived = findReports(await read());
        assert.deepEqual(
          arrived.filter((report) => !selects(report)),
          [],
          `${name} has reports that it does not select`,
        );
        const missing = findMissing(acknowledged.filter(selects), [...arrived, ...this.#givenUp]);
        return missing.length === 0 ? [] : [`${name} lacks ${missing.join(' ')}`];
      });
    }
  }

  async readStream(name: string): Promise<readonly Report[]> {
    return findReports(await this.#query(`stream read ${name} --from start --until-now`));
  }

  /** The clients begin at different nodes, and every second one speaks MQTT 5. */
  clientOptions(username: string, at: number, names: readonly MachineName[] = machineNames): IClientOptions {
    const servers = names.map((name) => ({ host: this.machines.hostOf(name), port: 1883 }));
    servers.push(...servers.splice(0, at % firstNodes.length));
    const ca = readFileSync(join(this.machines.folder.path, 'ca.pem'));
    const version = at % 2 === 0 ? {} : ({ protocolVersion: 5, properties: { sessionExpiryInterval: 3600 } } as const);
    return { protocol: 'mqtts', servers, ca, username, password, clean: false, ...version };
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#meters.map((meter) => meter.stop()), this.#subscriber?.endAsync(true)]);
    await this.machines.folder.stop();
    this.outside.stop();
    this.machines.folder.remove();
  }

  #listDestinations(): readonly Destination[] {
    const stored = (prefix: string, selects: Destination['selects']): Destination[] => [
      { name: `stream ${prefix}reports`, selects, read: () => this.readStream(`${prefix}reports`) },
      { name: `rule ${prefix}changed`, selects, read: () => this.readStream(`${prefix}changes`) },
      { name: `history ${prefix}meters`, selects, read: () => this.#query(`readings ls --product ${prefix}meter`) },
    ];
    const posted = Object.entries({ bridge: ofOperator, consumer: ofOperator, job: isFifth, receiver: isFifth });
    const session = `the MQTT session (last error: ${this.#subscriberError?.message})`;
    return [
      ...stored('', ofOperator),
      ...stored('tenant--acme.', ofTenant),
      ...posted.map(([name, selects]) => ({ name, selects, read: () => this.outside.bodiesOf(`/${name}`) })),
      { name: session, selects: ofOperator, read: () => this.#subscribed },
    ];
  }

  async #query(command: string): Promise<unknown> {
    const lines = (await this.machines.type(`npx scalebus ${command} --json`)).split('\n');
    return lines.filter((line) => line !== '').map((line): unknown => JSON.parse(line));
  }

  async #connectClients(): Promise<void> {
    // It subscribes once, so only its stored session brings it the reports after a reconnect.
    const options = { ...this.clientOptions('dashboard', 0), clientId: 'dashboard', resubscribe: false };
    this.#subscriber = connectPersistently(options, (error) => (this.#subscriberError = error));
    this.#subscriber.on('message', (_topic, payload) => this.#subscribed.push(JSON.parse(payload.toString())));
    await this.#subscriber.subscribeAsync('meter/+/report', { qos: 1 });
    for (const [at, [id, user]] of Object.entries(logins).entries()) {
      this.#meters.push(new Meter(id, reportEveryMs, this.clientOptions(user, at)));
    }
  }
}

/** Polls a check, and fails with the faults that it still finds at the deadline. */
export async function untilNoFault(
  pauseMs: number,
  check: () => readonly string[] | Promise<readonly string[]>,
): Promise<void> {
  const endAt = Date.now() + waitMs;
  for (let faults = await check(); faults.length > 0; faults = await check()) {
    assert.ok(Date.now() < endAt, faults.join('\n'));
    await setTimeout(pauseMs);
  }
}
