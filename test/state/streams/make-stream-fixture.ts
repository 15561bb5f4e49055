/**
 * Writes the data folder that stream-formats.test.ts opens: `node test/state/streams/make-stream-fixture.ts test/fixtures/stream-format-1`. Run it once for
 * each new version of a format, into a new folder: what earlier releases wrote stays as it is.
 */
import { createNode } from '../../../src/node/create-node.ts';

const folder = process.argv[2];
if (folder === undefined) throw new Error('give a folder');
const node = createNode({ name: 'writer', port: 0, seeds: [], data: folder, logger: false });
await node.start();
const readings = await node.streams.define('readings', { topics: ['/device/**'] });
const report = { temperature: 20.5, at: new Date(1_700_000_000_000), ok: true };
await node.bus.publishConfirmed('/device/b1/report', report, { level: 'handled', headers: { unit: 'C' } });
const mixed = { bytes: Uint8Array.of(1, 2, 3), list: [1, 'two', null], big: 2n ** 60n };
await readings.append(mixed, { id: 'second', key: 'b1', topic: '/device/b2/report' });
await readings.append(new Map([['a', new Set([1])]]), { headers: { ü: 'ö' } });
await readings.consumer('reader', { retry: { attempts: 3 } }).acknowledge(2);
await node.streams.publishAt(4_000_000_000_000, '/later', { text: 'in the year 2096' });
await (await node.streams.define('orders', { copies: 2, strict: false })).append('boiler', { id: 'first' });
await node.stop();
