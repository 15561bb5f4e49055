import { createHash } from 'node:crypto';
import { read } from '../../../config/read.ts';
import { findAddress } from '../../../base/address.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { optionError } from '../../../base/option-checks.ts';
import { withProcessKeptAlive, NodeClock } from '../../../io/nodejs/node-clock.ts';
import { readCertificates } from '../../../io/tls/certificates.ts';
import { type ConnectTls, toConnectTls } from '../../../io/tls/tls-options.ts';
import type { Connection, Connections } from '../../../io/transport/connections.ts';
import { readFilesMax } from '../../../io/transport/file-reserve.ts';
import { TcpConnections } from '../../../io/transport/tcp-connections.ts';
import { createTlsDialer } from '../../../io/transport/tls-connections.ts';
import type { ProductModel } from '../api/product.ts';
import type { DeviceSimulation } from './device-simulation.ts';
import { HttpDownloads } from './http-downloads.ts';
import { isTopicLevel } from './machine/device-plan.ts';
import { simulationFields, type SimulationOptions, type SimulationSettings } from './options.ts';
import { filesAdvice, RunningSimulation } from './running-simulation.ts';

/** File descriptors reserved for Node.js itself and a few downloads. */
const filesReserve = 64;
const downloadsMax = 200;
const dialTimeoutMs = 10_000;
const topicLevelRule = 'with 1 to 64 characters, and without / + #';

/**
 * Implements `simulateDevices`, which runs virtual MQTT devices of one product against a broker. It validates the
 * options, checks that the process may open a socket for each device, and starts them.
 */
export async function startSimulation(options: SimulationOptions): Promise<DeviceSimulation> {
  const settings = read(simulationFields, options, { ownerName: 'simulateDevices' });
  const product = typeof settings.product === 'string' ? await readOneProduct(settings.product) : settings.product;
  if (!isTopicLevel(product.name)) throw optionError('product', `give a name ${topicLevelRule}`, product.name);
  const ids = listIds(settings);
  const filesMax = readFilesMax() ?? Infinity;
  const filesLeft = filesMax - filesReserve - ids.length;
  if (filesLeft < 0) {
    const needs = `${ids.length} devices need ${ids.length + filesReserve} open files, and this process may have ${filesMax}`;
    throw new ClusterError('invalid-options', `${needs}: ${filesAdvice}`);
  }
  // A clock whose timers keep the process alive.
  const clock = withProcessKeptAlive(new NodeClock());
  const tls = toConnectTls({ ...settings.tls, ...(await readCertificates(settings.tls ?? {})) });
  const plan = { ...settings, product, createHash: () => createHash('sha256') };
  const dials = createDials(clock, settings.brokers, tls);
  // Eight of the reserved descriptors are for downloads.
  const downloads = new HttpDownloads(clock, tls, Math.min(downloadsMax, filesLeft + 8));
  return new RunningSimulation({ clock, plan, dials, downloads }, ids, settings);
}

/** Reads the product from a file. Rejects with `invalid-options` unless the file has exactly one. */
export async function readOneProduct(file: string): Promise<ProductModel> {
  const models = await (await import('../products/product-files.ts')).readProductFiles([file]);
  const [model, other] = models;
  if (model !== undefined && other === undefined) return model;
  throw new ClusterError('invalid-options', `${file} has ${models.length} products: give a file with one`);
}

function listIds({ devices, count = devices?.length ?? 10, prefix, first }: SimulationSettings): readonly string[] {
  if (devices !== undefined && count > devices.length) {
    throw optionError('count', `give at most the number of listed devices, ${devices.length}`, count);
  }
  const ids = devices?.slice(0, count) ?? Array.from({ length: count }, (_, index) => `${prefix}${first + index}`);
  const option = devices === undefined ? 'prefix' : 'devices';
  const seen = new Set<string>();
  for (const id of ids) {
    if (!isTopicLevel(id)) throw optionError(option, `give ids ${topicLevelRule}`, id);
    if (seen.has(id)) throw optionError(option, 'give each id once', id);
    seen.add(id);
  }
  return ids;
}

function createDials(clock: Clock, urls: readonly string[], tls: ConnectTls): readonly (() => Promise<Connection>)[] {
  const plain = new TcpConnections({ clock });
  let secure: Pick<Connections, 'dial'> | undefined;
  return urls.map((url) => {
    const [, scheme, host = ''] = /^(?:(mqtts?):\/\/)?([^@/]+)\/?$/.exec(url) ?? [];
    const address = findAddress(host, scheme === 'mqtts' ? 8883 : 1883);
    // The URL may contain a password, so the message omits it.
    if (address === undefined) {
      throw new ClusterError('invalid-options', 'give each broker as mqtt://HOST:PORT or mqtts://HOST:PORT');
    }
    const dialer = scheme === 'mqtts' ? (secure ??= createTlsDialer(clock, tls)) : plain;
    return () => dialer.dial(address, { timeoutMs: dialTimeoutMs });
  });
}
