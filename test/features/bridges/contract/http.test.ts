import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { EndRig } from '../connectors/connector-rig.ts';
import { checkContract } from './contract.ts';

interface Posted {
  readonly topic: string;
  readonly value: { readonly n: number };
}

describe('a bridge to a webhook @slow', () => {
  const rig = new EndRig();

  checkContract('http', rig, async () => {
    const posted: Posted[] = [];
    const state = { isRefusing: false, isStalled: false };
    const server = createServer((request, response) => {
      const answer = (body: unknown): void => {
        const batch = body as Posted[];
        if (state.isStalled) return;
        const fails = state.isRefusing || batch.some(({ value }) => value.n < 0);
        if (!fails) posted.push(...batch);
        response.writeHead(fails ? 500 : 204).end(fails ? 'the handler has failed' : undefined);
      };
      json(request).then(answer, () => response.destroy());
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const { port } = server.address() as AddressInfo;
    const kill = (): void => server.close().closeAllConnections();
    rig.onEnd(kill);
    return {
      fields: { server: `http://127.0.0.1:${port}/hook` },
      forward: (place) => ({ remote_topic: place }),
      stored: (place) => Promise.resolve(posted.filter(({ topic }) => topic === place).map(({ value }) => value)),
      poison: { n: -1 },
      refuse: (isRefusing) => (state.isRefusing = isRefusing),
      refusal: /the handler has failed/,
      stall: (isStalled) => (state.isStalled = isStalled),
      kill,
      start: () => once(server.listen(port, '127.0.0.1'), 'listening'),
    };
  });
});
