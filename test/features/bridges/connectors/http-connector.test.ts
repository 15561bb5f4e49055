import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import type { AddressInfo } from 'node:net';
import { toJson } from '../../../../src/base/plain-json.ts';
import { toError } from '../../../../src/features/bridges/connectors/http/http-refusals.ts';
import { checkBridgeEnd } from '../../../../src/testing/index.ts';
import { EndRig, guideFile, readTls, startMs, tlsFiles } from './connector-rig.ts';

type Answer = (body: string, request: http.IncomingMessage) => [status: number, text?: string] | undefined;

describe('the HTTP connector', () => {
  const rig = new EndRig();
  const forwards = [{ from: '/out/**' }];

  async function serve(answer: Answer, server: http.Server = http.createServer()): Promise<number> {
    server.on('request', (request, response) => {
      let body = '';
      request.setEncoding('utf8').on('data', (text: string) => (body += text));
      request.on('end', () => {
        const result = request.method === 'HEAD' ? ([405, ''] as const) : answer(body, request);
        if (result !== undefined) response.writeHead(result[0], { location: '/elsewhere' }).end(result[1]);
      });
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    rig.onEnd(() => server.close().closeAllConnections());
    return (server.address() as AddressInfo).port;
  }

  it('tests a server without a POST, and redacts the credentials in its response', async () => {
    const port = await serve((_body, { method, headers }) => [
      method === 'GET' ? 401 : 500,
      `${headers.authorization}`,
    ]);
    const fields = { server: `http://127.0.0.1:${port}`, password: 'the-token', forwards };
    assert.match((await rig.test(fields)).join(), /^true,it responds to HEAD with status 405/);
    assert.match((await rig.test({ ...fields, healthPath: '/up' })).join(), /^false,.*401.*Bearer \*\*\*/);
  });

  checkBridgeEnd(
    { describe, it },
    'a webhook',
    async () => {
      const stored: { id: string; value: unknown }[] = [];
      let hangs = false;
      let failing: string | undefined;
      const port = await serve((body, { headers }) => {
        if (hangs) return undefined;
        if (headers.authorization !== 'Bearer secret') return [401];
        if (body.length > 20_000) return [413];
        if (body.includes('poison')) return [422];
        if (failing !== undefined && body.includes(failing)) return [500];
        stored.push(...(JSON.parse(body) as typeof stored));
        return [204];
      });
      return {
        ...rig.fixture,
        fields: { server: `http://127.0.0.1:${port}/hook`, password: 'secret', forwards },
        stored: () => Promise.resolve(stored),
        refused: 'poison',
        wrongLogin: { password: 'expired' },
        hang: (isHanging) => (hangs = isHanging),
        fail: (text) => (failing = text),
      };
    },
    { fails: true },
  );

  it('posts the bare value of each message if the batch size is one', async () => {
    const got: unknown[] = [];
    const port = await serve((body, { method, headers }) => [got.push([method, headers['content-type'], body]) && 204]);
    await rig.start({
      server: `http://127.0.0.1:${port}`,
      format: 'ndjson',
      batch: { messages: 1 },
      headers: { 'content-type': 'application/json' },
      forwards: [{ from: '/out/**', value: { own: 'value' } }],
    });
    await rig.send('/out/a', 1, 2);
    await rig.settled(2);
    assert.deepEqual(
      got,
      [1, 2].map((own) => ['POST', 'application/json', `{"own":${own}}\n`]),
    );
  });

  it('signs the batches of the guide, and sends them only to a trusted server', async () => {
    rig.setEnv('BRIDGE_WEBHOOK_SECRET', `whsec_${btoa('the key')}`);
    const port = await serve((body, { headers }) => {
      const signed = [headers['webhook-id'], headers['webhook-timestamp'], body].join('.');
      return [
        headers['webhook-signature'] === `v1,${createHmac('sha256', 'the key').update(signed).digest('base64')}`
          ? 200
          : 403,
      ];
    }, https.createServer(readTls()));
    const { fields } = guideFile('http', 'webhook', port);
    await rig.start(fields);
    await rig.report('b1', { temperature: 20 });
    await rig.fails(/certificate/);
    await rig.start({ ...fields, ssl: { cacertfile: tlsFiles.ca } });
    await rig.settled(1);
  });

  it('posts a long value intact and in order with the others', async () => {
    const values = [1, { wave: Array.from({ length: 20_000 }, (_, at) => at), id: 2n ** 60n }, 2];
    let lines = '';
    const port = await serve((body) => {
      lines += body;
      return [204];
    });
    await rig.start({ server: `http://127.0.0.1:${port}`, format: 'ndjson', forwards });
    await rig.send('/out/a', ...values);
    await rig.settled(3);
    assert.equal(lines, values.map((value) => `${toJson(value)}\n`).join(''));
  });

  for (const isKnown of [true, false]) {
    it(`gives identical inserts distinct tokens, and a retry the same one, if ClickHouse has the setting: ${isKnown}`, async () => {
      const tokens: (string | null)[] = [];
      const port = await serve((_, { method, url = '' }) => {
        if (method === 'GET') return [200, isKnown ? 'insert_deduplication_token\n' : ''];
        return [tokens.push(new URLSearchParams(url).get('insert_deduplication_token')) === 1 ? 503 : 200];
      });
      const server = `http://127.0.0.1:${port}/?query=INSERT INTO t FORMAT JSONEachRow`;
      await rig.start({ server, format: 'ndjson', backoff: '10ms', forwards });
      for (const count of [1, 2]) {
        await rig.send('/out/a', { n: 1 });
        await rig.settled(count);
      }
      const [first, repeated, second] = tokens;
      assert.deepEqual([first !== null, repeated === first, second !== first], [isKnown, true, isKnown]);
    });
  }

  it('refuses only the long value that has no timestamp', async () => {
    const port = await serve(() => [204]);
    const forward = { from: '/out/**', remote_topic: 'm', time: 'value.at' };
    await rig.start({ server: `http://127.0.0.1:${port}/write`, format: 'influx', forwards: [forward] });
    await rig.send('/out/a', { at: Array.from({ length: 20_000 }, () => 1) }, { at: startMs });
    await rig.settled(1, 1);
  });

  it('waits and retries after a redirect and after server errors @slow', async () => {
    const statuses = [307, 503];
    const seen = new Set<string>();
    const port = await serve((_, { url, headers }) => {
      seen.add([url, headers['x-api-key']].join());
      return [statuses.shift() ?? 200];
    });
    await rig.start({ server: `http://127.0.0.1:${port}`, headers: { 'X-Api-Key': 'k3y' }, forwards });
    await rig.send('/out/a', 1);
    await rig.settled(1);
    assert.deepEqual([statuses, [...seen]], [[], ['/,k3y']]);
  });

  it('drops nothing while every request gets status 400 @slow', async () => {
    let refusals = Infinity;
    const port = await serve(() => ((refusals -= 1) < 0 ? [204] : [400, 'The plain HTTP request was sent to HTTPS']));
    await rig.start({ server: `http://127.0.0.1:${port}`, forwards, retry: { attempts: 1, backoff_max: '500ms' } });
    await Promise.all([rig.send('/out/a', 1, 2), rig.send('/out/b', 3)]);
    await rig.until(({ counters }) => counters.repeated >= 13 || counters.dropped.refused > 0);
    assert.match((await rig.node.bridges.info('test')).trouble ?? '', /status 400: The plain HTTP/);
    // It recovers while a batch goes in halves.
    refusals = 2;
    await rig.settled(3);
  });

  it('isolates the message that makes the server drop the connection @slow', async () => {
    const port = await serve((body, { socket }) => (body.includes('poison') ? void socket.destroy() : [204]));
    await rig.start({ server: `http://127.0.0.1:${port}`, forwards });
    await rig.node.bridges.pause('test');
    await rig.send('/out/a', 'poison');
    await rig.send('/out/b', 1, 2, 3);
    await rig.node.bridges.resume('test');
    await rig.until(({ counters }) => counters.delivered === 3 && counters.dropped.refused === 1, 10_000);
  });

  it('counts every resend of a message when its batch is bisected', async () => {
    let sendings = 0;
    const port = await serve((body) => {
      sendings += (JSON.parse(body) as unknown[]).length;
      return [body.includes('poison') ? 400 : 204];
    });
    await rig.start({ server: `http://127.0.0.1:${port}`, forwards });
    await rig.node.bridges.pause('test');
    await rig.send('/out/a', 1, 2, 3, 4, 'poison', 5, 6, 7);
    await rig.node.bridges.resume('test');
    await rig.settled(7, 1);
    assert.equal((await rig.node.bridges.info('test')).counters.repeated, sendings - 8);
  });

  it('reads the result of each document in a bulk response @slow', async () => {
    const documents = new Map<string, string>();
    let isBusy = true;
    const store = (action: string, document: string): number => {
      if (document.includes('hot') || !action.startsWith('{"create":{"_index":"readings-boiler","_id":')) return 400;
      if (documents.has(action)) return 409;
      if (isBusy && documents.size === 1) return 429;
      documents.set(action, document);
      return 201;
    };
    const port = await serve((body) => {
      const statuses = Array.from(body.matchAll(/(.+)\n(.+)\n/g), ([, action = '', document = '']) =>
        store(action, document),
      );
      if (statuses.includes(429)) isBusy = false;
      return [
        200,
        JSON.stringify({
          errors: statuses.some((status) => status > 201),
          items: statuses.map((status) => ({ create: { status } })),
        }),
      ];
    });
    await rig.start(guideFile('http', 'elasticsearch', port).fields);
    await Promise.all([20, 'hot', 21].map((temperature) => rig.report('b1', { temperature })));
    await rig.settled(2, 1);
    assert.deepEqual(
      Array.from(documents.values(), (text) => /^{"@timestamp":"20.*"temperature":(\d+)/.exec(text)?.[1]),
      ['20', '21'],
    );
  });

  for (const [status, type] of [
    [400, 'index_closed_exception'],
    [400, 'validation_exception'],
    [403, 'security_exception'],
  ] as const) {
    it(`waits while every document of a bulk request fails with ${type} @slow`, async () => {
      let isWell = false;
      const port = await serve((body) => {
        const items = Array.from(body.matchAll(/.+\n.+\n/g), () => ({ create: { status, error: { type } } }));
        return [200, JSON.stringify({ errors: !isWell, items })];
      });
      await rig.start({ ...guideFile('http', 'elasticsearch', port).fields, retry: { attempts: 1, backoff: '10ms' } });
      await Promise.all(['b1', 'b2'].map((device) => rig.report(device, {})));
      await rig.until(
        ({ parts, counters }) =>
          parts[0]?.servers[0]?.error?.includes(type) ?? counters.waiting + counters.inFlight === 0,
      );
      isWell = true;
      await rig.until(({ counters }) => counters.waiting + counters.inFlight === 0);
      assert.equal((await rig.node.bridges.info('test')).counters.delivered, 2);
    });
  }

  it('reads Retry-After as seconds and as a date', () => {
    const pauses = ['20', new Date(1_790_000_060_000).toUTCString(), 'soon', '-1', undefined].map(
      (retryAfter) => toError({ status: 429, contentType: '', text: '', retryAfter }, 1_790_000_000_000).details,
    );
    assert.deepEqual(pauses, [{ retryAfterMs: 20_000 }, { retryAfterMs: 60_000 }, undefined, undefined, undefined]);
  });

  it('does not mistake an arbitrary 200 response for a bulk response', async () => {
    await rig.start(guideFile('http', 'elasticsearch', await serve(() => [200, '<html>'])).fields);
    await rig.report('b1', {});
    await rig.fails(/must end with _bulk/);
  });

  it('writes lines with the precision in the URL, and refuses values that a line cannot hold', async () => {
    let lines = '';
    const port = await serve((body) => {
      lines += body;
      return [204];
    });
    const forward = {
      from: '/out/**',
      remote_topic: 'a b',
      tags: { room: 'value.room' },
      time: 'value.at',
      value: 'value.fields',
      integers: 'n',
    };
    await rig.start({ server: `http://127.0.0.1:${port}/write?precision=ms`, format: 'influx', forwards: [forward] });
    const good = {
      room: 'x,y=z',
      at: startMs,
      fields: { n: 1, t: 2, on: true, say: '\n"\\', none: null, E: { P: [5], none: null } },
    };
    const faults = [
      { room: 'a\nb' },
      { room: 'a\\' },
      { at: '01/02/2026' },
      { at: '2026-02-30' },
      { at: 4711 },
      { fields: {} },
      { fields: { n: 1.5 } },
    ];
    await rig.send('/out/a', good, ...faults.map((fault) => ({ ...good, ...fault })), {
      room: '',
      at: '1970-01-01 08:00:01+0800',
      fields: 7,
    });
    await rig.send('/out/a', { room: '', at: 1_767_607_200, fields: { n: '1795292668348461057', t: Number.NaN } });
    await rig.settled(3, faults.length);
    assert.deepEqual(lines.split('\n'), [
      String.raw`a\ b,room=x\,y\=z n=1i,t=2,on=true,say="\\n\"\\",E="{\"P\":[5],\"none\":null}",E.P.0=5 ${startMs}`,
      'a\\ b value=7 1000',
      'a\\ b n=1795292668348461057i 1767607200000',
      '',
    ]);
  });
});
