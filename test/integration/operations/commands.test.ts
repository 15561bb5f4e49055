import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createProgram } from '../../../src/cli/commands.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { nextDisconnect, RealBrokers } from '../real-brokers.ts';

async function scalebus(words: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<string> {
  const terminal = new KeptTerminal();
  Object.assign(terminal.env, env);
  const code = await createProgram(terminal).run(words);
  return [...terminal.lines, ...terminal.notes, `exit ${code}`].join('\n');
}

describe('the commands for operators', () => {
  const real = new RealBrokers();

  it('backup writes directories that a node can start from, and their checksums', async () => {
    const { node, url } = await real.start({}, { name: 'a', data: real.file('old'), registry: true });
    await node.registry.put('/color', 'red');
    const stream = await node.streams.define('s');
    for (const letter of 'abc') await stream.append(letter.repeat(900_000));
    await (await real.connect(url)).publishAsync('kept', 'yes', { qos: 1, retain: true });
    const backup = real.file('backup');
    assert.match(await scalebus(['backup', backup, '--node', node.address]), /^copied a: \d{7} bytes\nexit 0$/);
    assert.match(await scalebus(['backup', backup, '--node', node.address]), /exists; name a new directory.*\nexit 2$/);
    await node.registry.put('/color', 'blue');
    await node.stop();
    for (const line of readFileSync(join(backup, 'SHA256SUMS'), 'utf8').trim().split('\n')) {
      const [sum, path = ''] = line.split('  ');
      assert.equal(
        createHash('sha256')
          .update(readFileSync(join(backup, path)))
          .digest('hex'),
        sum,
      );
    }
    cpSync(join(backup, 'a'), real.file('new'), { recursive: true });
    const { node: restored } = await real.start({}, { name: 'a', data: real.file('new'), registry: true });
    assert.equal((await restored.registry.get('/color'))?.value, 'red');
    assert.equal((await (await restored.streams.open('s')).info()).next, 4);
    assert.match(await scalebus(['retained', 'ls', '--node', restored.address]), /^kept .* yes/);
  });

  it('bench measures two nodes, and drain sends the clients of one to the other', async () => {
    const a = await real.start({}, { name: 'a' });
    const b = await real.start({}, { name: 'b', seeds: [a.node.address] });
    const env = { SCALEBUS_NODE: a.node.address };
    const figures = await scalebus(['bench', '--duration', '50', '--mqtt', `${a.url},${b.url}`], env);
    assert.deepEqual(
      figures.match(/^\w+(?= from .* in flight: \d+\/s)/gm),
      ['events', 'events', 'calls', 'calls', 'mqtt', 'mqtt'],
      figures,
    );
    const end = nextDisconnect(await real.connect(b.url));
    assert.match(await scalebus(['drain', 'x'], env), /there is no node x.*\nexit 3$/);
    assert.equal(await scalebus(['drain', 'b'], env), 'drained b\nexit 0');
    assert.equal((await end).properties?.serverReference, a.broker.address);
    assert.equal(await scalebus(['drain', 'a'], env), 'drained a\nexit 0');
    await eventually('both have stopped', () => a.node.state === 'stopped' && b.node.state === 'stopped');
  });

  it('drain says what it waits for', async () => {
    const { node } = await real.start({}, { name: 'a', data: real.file('alone'), registry: true });
    await node.streams.define('s', { copies: 2 });
    const terminal = new KeptTerminal();
    const ended = createProgram(terminal).run(['drain', 'a', '--node', node.address]);
    await eventually('the reason', () => terminal.notes.length > 0, 60_000);
    await real.start({}, { name: 'b', data: real.file('second'), seeds: [node.address] });
    assert.equal(await ended, 0);
    assert.equal(terminal.notes[0], 'a waits, because on a stream s lacks an in-sync replica');
    assert.deepEqual(terminal.lines, ['drained a']);
  });

  it('bench logs in at the broker', async () => {
    const key = 'the password of the bench';
    const accounts = { ann: { key, publish: ['/mqtt/**'], subscribe: ['/mqtt/**'] } };
    const { node, url } = await real.start({ logins: [{ kind: 'accounts' }] }, { accounts });
    const words = ['bench', '--duration', '20', '--mqtt', url, '--node', node.address];
    assert.match(await scalebus(words), /give SCALEBUS_MQTT_LOGIN.*\nexit 5$/);
    assert.match(await scalebus(words, { SCALEBUS_MQTT_LOGIN: `ann=${key}` }), /^mqtt from .*exit 0$/s);
  });

  it('doctor checks disk, ports, key and UDP', async () => {
    const key = 'the key of this cluster';
    const { node } = await real.start({}, { key });
    const words = ['doctor', '--seed', node.address, '--listen', node.address, '--data', real.file('not/yet')];
    assert.match(
      await scalebus(words, { SCALEBUS_KEY: key }),
      /data folder: writable.*ok +TCP port .*in use.*ok +UDP to .*exit 0$/s,
    );
    assert.match(await scalebus(words, { SCALEBUS_KEY: `not ${key}` }), /failed +TCP to .*SCALEBUS_KEY\nexit 1$/s);
    await node.stop();
    assert.match(await scalebus(words, { SCALEBUS_KEY: key }), /ok +TCP to .*own address.*exit 0$/s);
  });

  it('doctor warns of ports in use only if the node that it checks does not run', async () => {
    const { node, url } = await real.start();
    const broker = url.replace('mqtt://', '');
    const judge = async (listen: string, name: string): Promise<unknown> => {
      const text = await scalebus(['doctor', '--listen', listen], { SCALEBUS_MQTT: url, SCALEBUS_NAME: name });
      return text.match(/\w+(?= +(?:TCP|UDP) port \S+ in use)/g);
    };
    assert.deepEqual(await judge(node.address, node.name), ['ok', 'ok', 'ok']);
    assert.deepEqual(await judge(node.address, 'another'), ['warning', 'warning', 'warning']);
    assert.deepEqual(await judge(broker, node.name), ['warning', 'warning']);
  });

  it('doctor checks the name of --advertise', async () => {
    assert.match(await scalebus(['doctor', '--advertise', 'localhost:7700']), /advertised name localhost: .*exit 0$/s);
  });

  it('doctor names the single points of failure in the cluster of its seed', async () => {
    const { node } = await real.start({}, { data: real.file('weak') });
    await node.streams.define('orders');
    assert.match(
      await scalebus(['doctor', '--seed', node.address]),
      /warning +stream orders: it has one replica.*as voters/s,
    );
  });
});
