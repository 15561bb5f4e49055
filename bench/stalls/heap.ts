/** One account that tries to fill the heap with many things at once. Each case must be served or refused. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { WebSocket } from 'ws';
import { bytesToBase64 } from '../../src/base/base64.ts';
import { readField } from '../../src/base/errors.ts';
import { connectRsocket } from '../../src/index.ts';
import { createMsgpackCodec } from '../../src/io/codec/msgpack-codec.ts';
import { programService } from './program.ts';
import { askApi, key, type MeasuredNode, type Rig } from './rig.ts';

const headers = { authorization: `Basic ${btoa(`admin:${key}`)}`, 'content-type': 'application/json' };

/** Resolves when the answer begins. Its body is not read. */
export function send(node: MeasuredNode, path: string, body?: unknown, signal?: AbortSignal): Promise<Response> {
  const request = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) };
  return fetch(`${node.find('console')}api/${path}`, { ...request, headers, signal: signal ?? null });
}

async function readStatus(answer: Promise<Response>, allowed: readonly number[]): Promise<number> {
  const response = await answer;
  const text = await response.text();
  assert.ok(allowed.includes(response.status), `${response.status}: ${text.slice(0, 300)}`);
  return response.status;
}

export async function openSocket(node: MeasuredNode): Promise<WebSocket> {
  const socket = new WebSocket(`${node.find('console').replace('http', 'ws')}api/socket`, { headers });
  await once(socket, 'open');
  socket.send(JSON.stringify({ id: 0, type: 'hello' }));
  await once(socket, 'message');
  return socket;
}

/** Readers of records that take far more heap than disk. */
export async function readers(rig: Rig, node: MeasuredNode): Promise<void> {
  const fill = (stream: string, records: number, objects: number): Promise<string> =>
    askApi(node, 'services/program/fill?timeoutMs=60000', { stream, records, objects: rig.count(objects) });
  await fill('heavy', 12, 200_000);
  await fill('dense', 300, 1000);
  for (const [stream, count] of [
    ['heavy', 20],
    ['dense', 100],
  ] as const) {
    await rig.measure(`${count} pages of ${stream} records at once`, async () => {
      const path = `streams/${stream}/events?limit=100&timeoutMs=60000`;
      const statuses = await Promise.all(rig.list(count, () => readStatus(send(node, path), [200, 429])));
      assert.ok(statuses.includes(200));
    });
    await rig.measure(`${count} RSocket streams of them that read one item`, async () => {
      const server = await connectRsocket({ address: node.find('address') });
      const client = server.client(programService);
      const firsts = rig.list(count, () =>
        client.read(stream, { credit: 1 }).drain(1, () => new Promise(() => undefined)),
      );
      for (const first of firsts) {
        first.catch((error: unknown) => assert.match(String(readField(error, 'code')), /overloaded|stopped|link-lost/));
      }
      await rig.awaitQuiet();
      await server.stop();
    });
    await rig.measure(`${count} streams of a browser that does not read`, async () => {
      const socket = await openSocket(node);
      socket.pause();
      for (const id of rig.list(count, (at) => at + 1)) {
        socket.send(JSON.stringify({ id, type: 'stream', service: 'program', method: 'read', input: stream }));
      }
      await rig.awaitQuiet();
      socket.terminate();
    });
  }
  await rig.measure('20 commands that do not read the heavy records', async () => {
    const input = bytesToBase64(createMsgpackCodec().encode({ stream: 'heavy' }));
    const call = { service: 'scalebus.stream-access', method: 'read', input, isStream: true };
    const gone = new AbortController();
    const answers = await Promise.all(rig.list(20, () => send(node, 'relay', call, gone.signal)));
    assert.ok(answers.some(({ ok }) => ok));
    await rig.awaitQuiet();
    gone.abort();
    // The capacity is free again when the node has seen that they are gone.
    while ((await readStatus(send(node, 'streams/heavy/events?timeoutMs=60000'), [200, 429])) !== 200) {
      await rig.awaitQuiet();
    }
  });
}

/** Calls whose caller does not wait for their slow handler. Each case of a full run has a node of its own, because its handlers outlive it. */
export async function cancels(rig: Rig, first: MeasuredNode): Promise<void> {
  // One such character makes the whole text take two bytes for each.
  const value = '€'.padEnd(900_000, 'x');
  const repeat = async (ask: (at: number) => Promise<unknown>): Promise<void> => {
    for (const at of rig.list(200, (index) => index + 1)) await ask(at);
  };
  const cases: Record<string, (node: MeasuredNode) => Promise<void>> = {
    '200 calls by HTTP with a short deadline': (node) =>
      repeat(() => readStatus(send(node, 'services/program/slow?timeoutMs=20', value), [429, 504])),
    '200 one-way calls': (node) => repeat(() => readStatus(send(node, 'services/program/tell', value), [200, 429])),
    '200 requests of a browser with a short deadline': async (node) => {
      const socket = await openSocket(node);
      await repeat(async (id) => {
        socket.send(JSON.stringify({ id, type: 'request', topic: '/slow', value, timeoutMs: 20 }));
        let answer = '';
        while (!answer.includes('"id"')) answer = String((await once(socket, 'message'))[0]);
        assert.match(answer, /deadline-exceeded|overloaded/);
      });
      socket.close();
    },
    '200 cancelled calls of an RSocket client': async (node) => {
      const server = await connectRsocket({ address: node.find('address') });
      const client = server.client(programService, { retry: { attempts: 1 } });
      const call = (): Promise<unknown> =>
        client.slow(value, { signal: AbortSignal.timeout(20) }).catch(async (error: unknown) => {
          if (readField(error, 'code') !== 'not-executed') throw error;
          // On a busy machine, the call before still fills the link.
          await pause(10);
          return call();
        });
      await repeat(() => assert.rejects(call(), /cancelled|overloaded/));
      await server.stop();
    },
  };
  for (const [at, [name, run]] of Object.entries(cases).entries()) {
    const node = at === 0 || rig.isSmoke ? first : await rig.startNode();
    await rig.measure(name, () => run(node));
  }
}

/** Rules of which each fits, but not all. */
export async function applies(rig: Rig, node: MeasuredNode): Promise<void> {
  const apply = (name: string, count: number): Promise<number> => {
    const text = `kind: rule\nname: ${name}\nfrom: /in\ncommand: { product: p, name: c, device: '${'{topic}'.repeat(count)}' }\n`;
    return readStatus(send(node, 'resources/apply?timeoutMs=60000', { text }), [200, 400, 429]);
  };
  await rig.measure('60 applies of a rule with 2,200 expressions at once', async () => {
    const statuses = await Promise.all(rig.list(60, (at) => apply(`r${at}`, rig.count(2200))));
    assert.ok(statuses.includes(200));
  });
}
