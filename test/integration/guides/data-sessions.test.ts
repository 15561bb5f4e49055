import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { once } from 'node:events';
import { resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { buildTimeoutMs } from '../built-package.ts';
import { eventually, Programs } from '../process-fixture.ts';
import { GuideReader, untilPrinted } from './guide-reader.ts';

describe('the commands of the guide to streams', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('streams');

  it('define a stream, read what it has recorded, and make no consumer', async () => {
    const [node, define, read, list, consumers, reset] = reader.lines('commands', 6);
    await reader.node(node);
    await reader.type(define);
    await reader.type('scalebus pub /device/b1 20');
    await reader.repeat(read, /\/device\/b1 20/);
    assert.match(await reader.type(list), /readings/);
    await reader.type(consumers);
    assert.match(await reader.type(reset, 3), /has no consumer billing/);
  });
});

describe('the commands of the guide to edges', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('edge');

  it('bring a record of the edge to the hub, which is another cluster', async () => {
    const [hub, edge, collect, define, append, read] = reader.lines('commands', 6);
    await reader.node(hub);
    await reader.node(edge);
    for (const line of [collect, define, append]) await reader.type(line);
    await reader.open(read, /\b20\b.*hall1|hall1.*\b20\b/);
    assert.doesNotMatch(await reader.type('scalebus members'), /hall1/);
    await reader.repeat('scalebus stream info readings --node 127.0.0.1:7800', /0 wait/);
  });
});

describe('the commands of the guide to the registry', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('registry');

  it('run the second command with a lock only after the first is stopped with Ctrl-C', async () => {
    await reader.node(reader.block('start'));
    const first = await reader.open(reader.block('lock'), /hold|has the lock|token/);
    const second = await reader.open(reader.block('lock'), /wait/);
    assert.doesNotMatch(second.text(), /token/);
    await first.end();
    await untilPrinted(second, /token/);
  });

  it('start three voters, and replace one of them', async () => {
    const [a, b, c, status] = reader.lines('voters', 4);
    const [d, add, remove] = reader.lines('replace', 3);
    for (const line of [a, b, c]) await reader.node(line);
    await reader.repeat(status, /leader/);
    await reader.node(d);
    await reader.type(add);
    await reader.type(remove);
    await reader.repeat(status, new RegExp(await reader.local('^(?!.*:7701 )(?=.*:7704 )(?=.*leader)'), 's'));
  });
});

describe('the commands of the guide to failures', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('docs/guarantees.md');

  it('list what waits for a node, and declare it lost only with --yes', async () => {
    const [ask, confirm] = reader.lines('lose', 2);
    await reader.node('scalebus node --name b --registry --data b');
    const lost = await reader.node('scalebus node --name a --data a');
    const [, address] = /^node a (\S+)$/m.exec(lost.text()) ?? [];
    await reader.type(`scalebus stream define orders --node ${address}`);
    await reader.repeat('scalebus status', /orders/);
    await lost.end();
    assert.match(await reader.type(ask), /orders/);
    assert.match(await reader.type(ask), /orders/);
    assert.match(await reader.type(confirm), /lost/);
  });
});

describe('the commands of the guide to bridges', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('bridges');

  it('take a renewed password from its file, read and replay a dead letter, and pause the bridge', async () => {
    const taken: string[] = [];
    let isRepaired = false;
    const login = `Basic ${btoa('plant:renewed')}`;
    const answer = (authorization: string | undefined, body: string): number => {
      if (authorization !== login) return 401;
      if (!isRepaired && body.includes('large')) return 413;
      taken.push(body);
      return 200;
    };
    const server = createServer((request, response) => {
      void text(request).then((body) => response.writeHead(answer(request.headers.authorization, body)).end());
    }).listen(Number(await reader.local('8083')), '127.0.0.1');
    reader.onEnd(() => server.close());
    await once(server, 'listening');
    const [read, replay] = reader.lines('dead-letters', 2);
    reader.setVariable('SCALEBUS_BRIDGE_SECRETS', process.cwd());
    await reader.save('password', 'expired');
    await reader.node(reader.lines('start', 4).at(-1));
    const fields = "server: 'http://127.0.0.1:8083', username: plant, password: { file: password }";
    await reader.save('b.yaml', `{ kind: bridge, name: cloud, ${fields}, forwards: [/plant/**] }`);
    await reader.type('scalebus apply -f b.yaml --wait');
    await reader.type('scalebus pub /plant/one large');
    await reader.type('scalebus pub /plant/two small');
    await reader.repeat('scalebus bridge info cloud', /401/);
    await reader.save('password', 'renewed');
    await reader.repeat(read, /large/);
    isRepaired = true;
    await reader.type(replay);
    await eventually('the server has the dead letter', () => taken.join().includes('large'));
    await reader.type('scalebus bridge pause cloud');
    await reader.type('scalebus pub /plant/two later');
    await reader.repeat('scalebus bridge ls', /paused.* 1 waiting/);
    await reader.type('scalebus bridge resume cloud');
    await eventually('the server has what has waited', () => taken.join().includes('later'));
  });
});

describe('the commands of the guide to firmware', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('firmware');

  it('start a rollout, show the devices that have halted it, and let them try again', async () => {
    const [put, apply, watch] = reader.lines('start', 3);
    const [failed, retry, resume] = reader.lines('retry', 3);
    await reader.node('scalebus node --registry --data data --mqtt 127.0.0.1:1883');
    await reader.save('lamp-2.0.bin', 'firmware');
    await reader.save('lamp.yaml', '{ kind: product, name: lamp, properties: { on: boolean } }');
    // The test does not wait for the night.
    await reader.save('rollout.yaml', reader.block('rollout.yaml').replace(/^(?:hours|timeZone): .*/gm, ''));
    await reader.type('scalebus device put lamp/sim-7 --label site=north');
    const simulate = 'scalebus simulate lamp.yaml --count 1 --first 7 --broker 127.0.0.1:1883';
    const failing = await reader.open(`${simulate} --failing 1`);
    await reader.type(put);
    await reader.type(apply);
    assert.match(await reader.type(watch, 1), /halted/);
    assert.match(await reader.type(failed), /lamp\/sim-7 +failed/);
    await failing.end();
    await reader.open(simulate);
    await reader.type(retry);
    assert.match(await reader.type('scalebus rollout status lamps'), /halted/);
    await reader.type(resume);
    await reader.type(watch);
    assert.match(await reader.type('scalebus rollout ls'), /lamps.*done/);
  });
});

describe('the commands of the guide to production', function guide() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('production');

  it('start empty after the data directory is deleted', async () => {
    const line = 'scalebus node --name a --registry --data data';
    const node = await reader.node(line);
    await reader.type('scalebus stream define orders');
    await reader.type('scalebus registry put /config/a 1');
    await node.end();
    await reader.type('rm -r data');
    delete reader.env['SCALEBUS_NODE'];
    await reader.node(line);
    await reader.type('scalebus registry get /config/a', 3);
    assert.doesNotMatch(await reader.type('scalebus stream ls'), /orders/);
  });
});

describe('a node of the command line', function node() {
  this.timeout(buildTimeoutMs);
  const reader = new GuideReader('cli');

  it('exits at a second Ctrl-C, although a module is still stopping', async () => {
    const stop = "() => new Promise(() => console.log('the module stops'))";
    await reader.save(
      'slow.mjs',
      `export const start = ({ parts }) => { parts.onStop('slow', ${stop}); console.log('loaded') };`,
    );
    await reader.save('node.yaml', '{ listen: 127.0.0.1:0, seeds: [], load: [./slow.mjs] }');
    const programs = new Programs();
    reader.onEnd(() => programs.stop());
    const program = programs.runCommand('node', ['node', '--config', resolve('node.yaml')]);
    await program.until(/^loaded$/m, 0, 90_000);
    program.kill('SIGINT');
    await program.until(/^the module stops$/m);
    program.kill('SIGINT');
    assert.equal(await program.exit(), 130);
    assert.doesNotMatch(program.out, /^stopped/m);
  });
});
