/** The Python worker behind nginx or HAProxy, and two consoles that are mounted in Express with `compression()`. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type RequestListener, type Server } from 'node:http';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { freePort } from '../../bench/harness/ports.ts';
import { type ClusterNode, createConsole } from '../../src/index.ts';
import { Client, Consoles } from '../integration/console/console-fixture.ts';
import { eventually, Program } from '../integration/process-fixture.ts';
import { skipWithout } from './needs.ts';
import { everybody } from '../console/everybody.ts';

/** Neither proxy has a limit on the whole response as Envoy has, so the server applies it. Theirs end an idle one. */
const responseMsMax = 1500;
const temporaryPaths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);

/** The proxies request gzip, as Node.js and Go do and Python does not. */
const proxies = {
  haproxy: {
    command: 'haproxy -db -f config',
    toConfig: (address: string, servers: readonly string[]) => `
      listen console
        mode http
        option http-no-delay
        bind ${address}
        timeout connect 5s
        timeout client 50s
        timeout server 1s
        http-request set-header Accept-Encoding gzip
        ${servers.map((server, index) => `server n${index} ${server}`).join('\n')}
    `,
  },
  nginx: {
    command: `nginx -p "$PWD" -c config -e stderr -g 'daemon off; pid pid;'`,
    toConfig: (address: string, servers: readonly string[]) => `
      events {}
      http {
        access_log off;
        ${temporaryPaths.join(' ')}
        upstream console { ${servers.map((server) => `server ${server} max_fails=0;`).join(' ')} }
        server {
          listen ${address};
          location / {
            proxy_pass http://console;
            proxy_read_timeout 1s;
            proxy_set_header Host $http_host;
            proxy_set_header Accept-Encoding gzip;
          }
        }
      }
    `,
  },
};

/** Prints each task, so that the test sees losses and repeats. */
const workerProgram = `
import json, os, sys
from worker import Worker, handle
def note(task, cancelled, progress):
    os.write(1, f"{task['value']['number']}#{task['attempt']}\\n".encode())
    return handle(task, cancelled, progress)
Worker(sys.argv[1], json.loads(sys.argv[2]), note).run()
`;

interface ExpressApp extends RequestListener {
  use(path: string, handler: unknown): void;
}

for (const [name, proxy] of Object.entries(proxies)) {
  describe(`a worker behind ${name} and compressing middleware`, function suite() {
    this.timeout(180_000);
    const consoles = new Consoles();
    const [servers, programs]: [Server[], Program[]] = [[], []];
    let node: ClusterNode;
    let url: string;
    let takeCount = 0;

    async function mount(consoleNode: ClusterNode): Promise<string> {
      const require = createRequire(import.meta.url);
      const express: () => ExpressApp = require('express');
      const compression: () => unknown = require('compression');
      const app = express();
      app.use('/', compression());
      app.use('/cluster', createConsole(consoleNode, everybody).handler);
      const server = createServer((request, response) => {
        if (request.url?.endsWith('/take') === true) {
          takeCount += 1;
          setTimeout(() => response.destroy(), responseMsMax).unref();
        }
        app(request, response);
      });
      servers.push(server);
      const port = await freePort();
      await once(server.listen(port, '127.0.0.1'), 'listening');
      return `127.0.0.1:${port}`;
    }

    function startWorker(source: object): Program {
      const env = { CODE: workerProgram, PYTHONPATH: 'examples/workers', no_proxy: '127.0.0.1' };
      const command = `exec python3 -B -c "$CODE" ${url} '${JSON.stringify(source)}'`;
      const worker = new Program('the worker', [command], { terminal: true, env });
      programs.push(worker);
      return worker;
    }

    before(async function start() {
      skipWithout(this, ['sh', '-c', `command -v ${name} && command -v python3`]);
      skipWithout(this, [process.execPath, '-e', 'require("express"); require("compression")']);
      node = await consoles.startNode({ registry: true, data: consoles.folder() });
      const upstreams = [await mount(node), await mount(await consoles.startNode())];
      const [address, cwd] = [`127.0.0.1:${await freePort()}`, consoles.folder()];
      writeFileSync(join(cwd, 'config'), `${proxy.toConfig(address, upstreams)}\n`);
      const program = new Program(name, [`exec ${proxy.command}`], { terminal: true, cwd });
      programs.push(program);
      url = `http://${address}/cluster/`;
      await eventually(`${name} responds`, async () => {
        assert.ok(program.isRunning, program.errors);
        const [response] = await Promise.allSettled([fetch(`${url}readyz`)]);
        return response.status === 'fulfilled' && response.value.ok;
      });
    });
    afterEach(() => stopPrograms(1));
    after(async () => {
      await stopPrograms(0);
      for (const server of servers) server.close().closeAllConnections();
      await consoles.stop();
    });

    async function stopPrograms(first: number): Promise<void> {
      const stopped = programs.splice(first);
      for (const program of stopped) if (program.isRunning) program.kill('SIGKILL');
      await Promise.all(stopped.map((program) => program.exit()));
    }

    /** Calls `send` with rising numbers until the worker has reconnected three times, and expects each task once. */
    async function sendThroughReconnects(worker: Program, send: (number: number) => unknown): Promise<void> {
      const [expected, lastTake]: [string[], number] = [[], takeCount + 3];
      const sendNext = async (): Promise<boolean> => {
        await send(expected.push(`${expected.length + 1}#1\n`));
        return takeCount >= lastTake;
      };
      await eventually('the worker reconnects', sendNext, 120_000);
      await worker.until(new RegExp(`^${expected.length}#`, 'm'));
      assert.equal(worker.out, expected.join(''));
    }

    it('holds one run at a time, and runs each once', async () => {
      const ids = ['a', 'b'];
      const runs = ids.map((id, number) => ({ id, input: { number, seconds: 3 } }));
      await node.jobs.startMany('double', runs);
      const worker = startWorker({ job: 'double' });
      const haveEnded = async (): Promise<boolean> => {
        const states = (await node.jobs.list('double')).runs.map(({ state }) => state);
        assert.notDeepEqual(states, ['running', 'running']);
        return states.every((state) => state === 'done');
      };
      await eventually('the runs are done', haveEnded, 120_000);
      assert.equal(worker.out, '0#1\n1#1\n');
    });

    it('loses no call', async () => {
      const worker = startWorker({ service: 'math', version: '1.0.0', methods: ['double'] });
      await eventually('the service is known', () => node.rpc.instances('math').length > 0);
      await sendThroughReconnects(worker, async (number) =>
        assert.equal(await node.rpc.invoke('math', 'double', { number }), number * 2),
      );
    });

    it('loses no event of its group', async () => {
      const worker = startWorker({ group: 'sums', topics: ['/number'] });
      let isFirst = true;
      await sendThroughReconnects(worker, async (number) => {
        const publish = (): boolean => node.bus.publish('/number', { number }).groups > 0;
        await (isFirst ? eventually('the group is known', publish) : publish());
        isFirst = false;
      });
    });

    it('leaves /api/live readable', async () => {
      const viewer = new Client(url);
      const event = await viewer.first('live?topic=/seen', undefined, () => node.bus.publish('/seen', 1));
      assert.equal(event.name, 'event');
    });
  });
}
