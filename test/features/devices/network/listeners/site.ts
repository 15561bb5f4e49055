import assert from 'node:assert/strict';
import { type Address, findAddress } from '../../../../../src/base/address.ts';
import { must } from '../../../../../src/base/assert.ts';
import { readField } from '../../../../../src/base/errors.ts';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import type { DeviceListenerOptions } from '../../../../../src/features/devices/listeners/options.ts';
import type { DeviceListener } from '../../../../../src/features/devices/listeners/running-listener.ts';
import { startListener } from '../../../../../src/features/devices/listeners/start-listener.ts';
import type { Connection } from '../../../../../src/io/transport/connections.ts';
import type { ProtocolDefinition } from '../../../../../src/features/devices/api/device-definition.ts';
import type { DeviceProtocol } from '../../../../../src/features/devices/api/device.ts';
import type { DeviceCommandOptions } from '../../../../../src/features/devices/api.ts';
import type { NodeOptions } from '../../../../../src/node/options/node-options.ts';
import type { ResourceCommit } from '../../../../../src/state/resources/api.ts';
import { settleLoading } from '../../../../settle-loading.ts';
import { Plant } from '../../../../state/resources/plant.ts';

/** Simulated nodes, and a machine `field` with devices. Node `a` watches and commands them. */
export class Site extends Plant {
  /** Each report as `device properties`. */
  readonly reports: string[] = [];

  static open(...others: readonly string[]): Promise<Site> {
    return Site.openWith({}, ...others);
  }

  static async openWith(options: NodeOptions, ...others: readonly string[]): Promise<Site> {
    await loadModules();
    const site = new Site(1, ['a', ...others]);
    for (const name of ['a', ...others]) await site.add(name, { logger: false, ...options });
    site.node('a').bus.subscribe('/device/*/*/message/property/report', ({ value }) => {
      site.reports.push(`${String(readField(value, 'device'))} ${JSON.stringify(readField(value, 'properties'))}`);
    });
    await site.pass(1000);
    return site;
  }

  async listen(options: DeviceListenerOptions, node = 'a'): Promise<DeviceListener> {
    const listener = await this.load(
      startListener(this.node(node), options.listen === undefined ? options : { insecure: true, ...options }),
    );
    await this.pass(3000);
    return listener;
  }

  /** The check of a listener imports its code. */
  override commit(...documents: readonly string[]): Promise<ResourceCommit> {
    return this.load(this.resources.apply([{ file: 'site.yaml', text: documents.join('\n---\n') }]));
  }

  /** Applies a document, and waits until each node runs it. */
  async deploy(text: string): Promise<void> {
    await this.commit(text);
    await this.untilStates(/^(?!.*(?:failed|starting))/);
  }

  /** Waits until the reports of the nodes, as JSON, match. */
  async untilStates(pattern: RegExp): Promise<void> {
    let states = '';
    for (let round = 0; round < 500 && (states === '' || !pattern.test(states)); round += 1) {
      await this.pass(1000);
      states = JSON.stringify(await this.load(this.resources.status()));
    }
    assert.match(states, pattern);
  }

  /** Waits for something that may import modules. */
  load<T>(work: Promise<T>): Promise<T> {
    return settleLoading(this.simulator, work);
  }

  async dial(address = 'a:7000'): Promise<Peer> {
    return new Peer(
      this,
      await this.settle(this.network.machine('field').connections.dial(toAddress(address), { timeoutMs: 1000 })),
    );
  }

  /** A device that waits for the node. */
  async serve(port: number, accept: (connection: Connection) => void): Promise<void> {
    await this.settle(this.network.machine('field').connections.listen({ host: 'field', port }, accept));
  }

  /** A UDP socket that talks to `a:7000`. */
  async bind(): Promise<{ readonly got: Buffer[]; say(bytes: Uint8Array | string): Promise<void> }> {
    const socket = await this.settle(this.network.machine('field').datagrams.bind({ host: 'field', port: 0 }));
    const got: Buffer[] = [];
    socket.listen((_from, bytes) => void got.push(Buffer.from(bytes)));
    return {
      got,
      say: async (bytes) => {
        socket.send('a:7000', Buffer.from(bytes));
        await this.pass(50);
      },
    };
  }

  /** Sends a command. The returned function waits for its output, or for `reason: message` of its failure. */
  async command(
    device: string,
    name: string,
    input?: unknown,
    options?: DeviceCommandOptions,
  ): Promise<() => Promise<unknown>> {
    const result = this.node('a')
      .devices.command(device, name, input, options)
      .then(
        (done) => (done.status === 'replied' ? done.output : done.status),
        (error: unknown) =>
          `${String(readField(readField(error, 'details'), 'reason'))}: ${String(readField(error, 'message'))}`,
      );
    await this.pass(200);
    return () => this.settle(result);
  }

  async state(device: string): Promise<string> {
    await this.pass(3000);
    return (await this.settle(this.node('a').devices.get(device))).state;
  }
}

/** The device's end of a connection. */
export class Peer {
  readonly connection: Connection;
  isClosed = false;
  readonly #site: Site;
  readonly #got: Buffer[] = [];

  constructor(site: Site, connection: Connection) {
    this.#site = site;
    this.connection = connection;
    connection.listen({
      onBytes: (bytes) => void this.#got.push(Buffer.from(bytes)),
      onDrain: () => undefined,
      onClosed: () => {
        this.isClosed = true;
      },
    });
  }

  /** Each piece arrives on its own. */
  async say(...pieces: readonly (Uint8Array | string)[]): Promise<this> {
    for (const piece of pieces) {
      this.connection.write(Buffer.from(piece));
      await this.#site.pass(50);
    }
    return this;
  }

  /** What has arrived since the last call. */
  take(encoding: BufferEncoding = 'latin1'): string {
    return Buffer.concat(this.#got.splice(0)).toString(encoding);
  }
}

/** The binary example. */
export async function loadMeter(): Promise<DeviceProtocol> {
  const { protocol } = (await import(new URL('../../../../../examples/protocols/meter.mjs', import.meta.url).href)) as {
    protocol: ProtocolDefinition;
  };
  return defineDeviceProtocol(protocol);
}

/** Bytes from hexadecimal digits, with or without spaces. */
export function hex(text: string): Buffer {
  return Buffer.from(text.replaceAll(' ', ''), 'hex');
}

/** The JSON reply to the command in a text. */
export function replyTo(command: string, output: unknown): string {
  const id = /"id":"([^"]+)"/.exec(command)?.[1];
  assert.ok(id !== undefined, `no command in ${command}`);
  return JSON.stringify({ id, output });
}

function toAddress(text: string): Address {
  return must(findAddress(text), 'an address');
}

async function loadModules(): Promise<void> {
  await import('../../../../../src/features/devices/gateway/device-gateway.ts');
  await import('../../../../../src/features/devices/gateway/json-protocol.ts');
  await import('../../../../../src/features/devices/session/load-session-deps.ts');
  await import('../../../../../src/features/devices/listeners/listener-resource.ts');
  await import('../../../../../src/features/devices/network/http/http-service.ts');
  await import('../../../../../src/features/devices/network/http/websocket-service.ts');
  await import('../../../../../src/features/devices/network/coap/coap-service.ts');
}
