import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { eventually } from '../../../integration/process-fixture.ts';
import { EndRig } from '../../bridges/connectors/connector-rig.ts';

describe('a history in a stand-in for a current ClickHouse', () => {
  const rig = new EndRig({ registry: true });

  it('gives each insert its own token, also if it equals an earlier one', async () => {
    const tokens: (string | null)[] = [];
    const server = createServer((request, response) => {
      const query = new URLSearchParams(request.url?.split('?')[1]);
      if (query.has('query')) tokens.push(query.get('insert_deduplication_token'));
      void text(request).then((sql) =>
        response.end(JSON.stringify({ data: sql.includes('system.settings') ? [{}] : [] })),
      );
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    rig.onEnd(() => server.close().closeAllConnections());
    const { resources, history } = rig.node;
    const database = { type: 'clickhouse', server: `http://127.0.0.1:${(server.address() as AddressInfo).port}/plant` };
    const document = JSON.stringify({ kind: 'history', name: 'plant', database });
    await resources.wait((await resources.apply([{ file: 'history.yaml', text: document }])).revision);
    const timeMs = Date.now();
    for (const [at, x] of [1, 2, 1].entries()) {
      await history.write([{ device: 'a/1', timeMs, properties: { x } }]);
      await eventually('the insert arrives', () => tokens.length > at);
    }
    assert.equal(new Set(tokens.filter(Boolean)).size, 3);
  });
});
