import { createCipheriv, createHash } from 'node:crypto';
import { must } from '../../../src/base/assert.ts';
import { deviceServices, type FilePart } from '../../../src/features/devices/api/device-services.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import type { ClusterNode } from '../../../src/index.ts';
import type { SimCluster } from '../../../src/testing/sim-cluster.ts';

export const mebibyte = 1024 * 1024;

/** Bytes that never repeat, so a part in a wrong place shows. */
export function makeBytes(length: number, seed = 1): Uint8Array {
  const cipher = createCipheriv('aes-128-ctr', new Uint8Array(16).fill(seed), new Uint8Array(16));
  return new Uint8Array(cipher.update(new Uint8Array(length)));
}

export function hashOf(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex');
}

export async function hashAll(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of chunks) hash.update(chunk);
  return hash.digest('hex');
}

/** Gives the bytes in odd pieces, and awaits `before` with the offset of each. */
export async function* inPieces(bytes: Uint8Array, before?: (offset: number) => unknown): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += 100_003) {
    await before?.(at);
    yield bytes.subarray(at, at + 100_003);
  }
}

/** Asks as a gateway does for a device. */
export async function askPart(node: ClusterNode, ticket: string, offset: number, length: number): Promise<FilePart> {
  const services = await hostOf(node).loadExtensions(deviceServices);
  const file = must(services.find((one) => one.file !== undefined)?.file, 'an answer to file');
  return file({ product: 'boiler', id: 'b1' }, { ticket, offset, length });
}

/** The checksum of a whole file, fetched in parts that lie across the records. */
export function hashParts(node: ClusterNode, ticket: string): Promise<string> {
  async function* read(): AsyncGenerator<Uint8Array> {
    for (let offset = 0; ; offset += 60_000) {
      const { bytes } = await askPart(node, ticket, offset, 60_000);
      yield bytes;
      if (bytes.length < 60_000) return;
    }
  }
  return hashAll(read());
}

/** A client on the simulated network, with all that it has got. */
export async function dialFiles(sim: SimCluster, from: string, host: string, request: string) {
  const dialing = sim.network.machine(from).connections.dial({ host, port: 80 }, { timeoutMs: 5000 });
  const connection = await sim.settle(dialing);
  const client = { connection, chunks: [] as Uint8Array[], isClosed: false };
  connection.listen({
    onBytes: (bytes) => void client.chunks.push(new Uint8Array(bytes)),
    onDrain: () => undefined,
    onClosed: () => void (client.isClosed = true),
  });
  if (request !== '') connection.write(Buffer.from(request));
  return client;
}

/** A GET on the simulated network. */
export async function fetchInSim(
  sim: SimCluster,
  from: string,
  url: string,
): Promise<{ status: number; body: Buffer }> {
  const { hostname, pathname } = new URL(url);
  const client = await dialFiles(sim, from, hostname, `GET ${pathname} HTTP/1.0\r\n\r\n`);
  await sim.until(() => client.isClosed, 200_000);
  const all = Buffer.concat(client.chunks);
  return { status: Number(all.subarray(9, 12).toString()), body: all.subarray(all.indexOf('\r\n\r\n') + 4) };
}
