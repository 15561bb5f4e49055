import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import mqtt from 'mqtt';
import { createProgram } from '../../src/cli/commands.ts';
import { NodeClock } from '../../src/io/nodejs/node-clock.ts';
import { KeptTerminal } from '../cli/cli-fixture.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { createModuleFolder } from './built-package.ts';
import { drawLabel, eventually, type Program, Programs } from './process-fixture.ts';

describe('the command line, as processes', function commandLine() {
  this.timeout(120_000);
  const label = drawLabel();
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-cli-'));
  const patience = `joinTimeoutMs: ${joinTimeoutMs}\n`;
  const patient = join(folder, 'patient.yaml');
  let programs: Programs;
  let gateway: Program;
  let rules: Program;
  let mqttUrl = '';
  const at = { gateway: '', rules: '' };

  before(async () => {
    programs = new Programs();
    gateway = scalebus(
      'node',
      '--name',
      'gateway',
      '--listen',
      '127.0.0.1:0',
      '--label',
      label,
      '--mqtt',
      '127.0.0.1:0',
    );
    [, at.gateway = ''] = await gateway.until(/^node gateway (\S+)$/m);
    mqttUrl = `mqtt://${(await gateway.until(/^mqtt (\S+)$/m))[1] ?? ''}`;
    writeFileSync(join(folder, 'hot.yaml'), rule);
    writeFileSync(patient, patience);
    const config = join(folder, 'node.yaml');
    writeFileSync(
      config,
      `name: not this\nlisten: 127.0.0.1:0\nlabel: ${label}\nseeds: ['${at.gateway}']\nrules: [hot.yaml]\n${patience}`,
    );
    rules = scalebus('node', '--name', 'rules', '--config', config, '--json');
    [, at.rules = ''] = await rules.until(/"kind":"node","name":"rules","address":"([^"]+)"/);
    await rules.until(/"kind":"rules","names":\["hot"\]/);
    await gateway.until(/^joined rules /m);
  });

  after(async () => {
    await programs.stop();
    rmSync(folder, { recursive: true });
  });

  it('members: lists both, at either of them', async () => {
    for (const node of [at.gateway, at.rules]) {
      const { out, code } = await guest(node, 'members', '--json');
      assert.equal(code, 0);
      const members = out.map((line) => JSON.parse(line) as { name: string; status: string; self: boolean });
      assert.deepEqual(members.map(({ name, status }) => `${name} ${status}`).toSorted(), [
        'gateway alive',
        'rules alive',
      ]);
    }
  });

  it('pub and sub: an event from one node is printed at the other', async () => {
    const sub = scalebus('sub', '/news/*', '--node', at.rules, '--count', '2', '--json');
    // The subscription is known everywhere once a publish at the other node counts it.
    await eventually('the subscription is known', async () => {
      const { out } = await guest(at.gateway, 'pub', '/news/first', '{"n":1}', '--json', '--header', 'h=x');
      return (JSON.parse(out[0] ?? '{}') as { nodes: number }).nodes === 1;
    });
    await guest(at.gateway, 'pub', '/news/second', 'plain text');
    assert.equal(await sub.exit(), 0);
    const [first, second] = sub.out
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as Record<string, unknown>);
    assert.deepEqual([first?.['value'], first?.['source'], first?.['headers']], [{ n: 1 }, 'gateway', { h: 'x' }]);
    assert.deepEqual([second?.['topic'], second?.['value']], ['/news/second', 'plain text']);
  });

  it('sub: Ctrl-C ends it with 0', async () => {
    const sub = scalebus('sub', '/**', '--node', at.gateway);
    await eventually('it has subscribed', () => sub.errors.includes('subscribing'));
    sub.kill('SIGINT');
    assert.equal(await sub.exit(), 0);
  });

  it('services and call: the built-in service, at a node by name', async () => {
    const services = await guest(at.gateway, 'services', '--all');
    assert.equal(services.out.filter((line) => line.startsWith('scalebus.node@1.0.0 at ')).length, 2);
    assert.doesNotMatch((await guest(at.gateway, 'services')).out.join(), /scalebus\./);
    const called = await guest(at.gateway, 'call', 'scalebus.node', 'host', '--at', 'rules');
    assert.equal((JSON.parse(called.out[0] ?? '{}') as { name: string }).name, 'rules');
  });

  it('request: a command reaches a device, and its reply comes back', async () => {
    const client = await connectDevice(mqttUrl, 'b1');
    const answered = await guest(at.rules, 'request', '/device/boiler/b1/command/fan', '{"on":true}', '--json');
    assert.equal(answered.code, 0, answered.errors);
    assert.match(answered.out[0] ?? '', /"on":true/);
    const alarm = scalebus('sub', '/alarm/**', '--node', at.gateway, '--count', '1');
    await eventually('the alarm of a hot report', async () => {
      client.publish('boiler/b1/report', '{"temperature":90}');
      await new Promise((resolve) => setTimeout(resolve, 100));
      return !alarm.isRunning;
    });
    assert.match(alarm.out, /^\/alarm\/b1 \{"temperature":90\} from rules$/m);
    client.publish('boiler/b1/report', '{"temperature":"hot"}');
    await eventually('the fault of the rule is told', () =>
      rules.errors.includes('"text":"a rule failed","rule":"hot"'),
    );
    await client.endAsync();
  });

  it('node --mqtt: its clients and the bus see the same messages', async () => {
    const [, address = ''] = await gateway.until(/^mqtt (\S+)$/m);
    const client = await mqtt.connectAsync(`mqtt://${address}`);
    const got = new Promise((resolve) => client.once('message', (_topic, payload) => resolve(payload.toString())));
    await client.subscribeAsync('room/+');
    await guest(at.rules, 'pub', '/mqtt/room/kitchen', 'warm');
    assert.equal(await got, 'warm');
    await client.endAsync();
  });

  it('client deny, denied and allow: reach the broker through any node', async () => {
    const connect = (): Promise<mqtt.MqttClient> =>
      mqtt.connectAsync(mqttUrl, { clientId: 'loud', reconnectPeriod: 0 });
    const client = await connect();
    const denied = await guest(at.rules, 'client', 'deny', 'loud', '--for', '2h', '--reason', 'floods');
    assert.equal(denied.code, 0, denied.errors);
    await eventually('the client is disconnected', () => !client.connected);
    await assert.rejects(connect(), /Not authorized/);
    assert.match((await guest(at.rules, 'client', 'denied')).out.join(), /^client "loud" until 2\S+: floods$/);
    await guest(at.rules, 'client', 'allow', 'loud');
    await (await connect()).endAsync();
  });

  it('node --load: adds the module of the guide', async () => {
    const module = readNamedBlock('docs/guide/cli.md', 'greeting.mjs');
    const near = createModuleFolder();
    const file = join(near, 'greeting.mjs');
    try {
      writeFileSync(file, module);
      const flags = ['--name', 'loaded', '--listen', '127.0.0.1:0', '--seed', at.gateway, '--label', label];
      const loaded = scalebus('node', ...flags, '--config', patient, '--tag', 'zone=a', '--load', file);
      const [, address = ''] = await loaded.until(/^node loaded (\S+)$/m);
      const called = await guest(address, 'call', 'greeting', 'hello', '"world"');
      assert.deepEqual(called.out, ['"hello world, this is loaded"'], called.errors);
      const members = await guest(at.gateway, 'members');
      assert.match(members.out.join('\n'), /^loaded +\S+ +alive +\d+\.\d+\.\d+ zone=a$/m);
      const services = await guest(at.gateway, 'services');
      assert.deepEqual(services.out, ['greeting@1.0.0 at loaded (default): hello']);
      loaded.kill('SIGINT');
      assert.equal(await loaded.exit(), 0, loaded.errors);
    } finally {
      rmSync(near, { recursive: true });
    }
  });

  it('explain and top: what the node knows, as JSON and for people', async () => {
    const explained = await guest(at.gateway, 'explain', '/device/x/y/message/property/report', '--json');
    assert.deepEqual([explained.code, explained.out.length], [0, 1]);
    const top = await guest(at.gateway, 'top', '--once');
    assert.match(top.out.join('\n'), /^members of gateway\n {2}\S+ 127\.0\.0\.1:\d+ alive/);
  });

  it('exit codes: 2 usage error, 3 no recipient, 5 no node', async () => {
    const pub = scalebus('pub', '/a', '1', '--node', '127.0.0.1:1');
    const codes = await Promise.all([
      guest(at.gateway, 'pub', '/a/#/b', '1'),
      guest(at.gateway, 'request', '/nobody', '1'),
      guest(at.gateway, 'call', 'no.such', 'method'),
      guest('127.0.0.1:1', 'members'),
    ]);
    assert.deepEqual(
      codes.map(({ code }) => code),
      [2, 3, 3, 5],
      codes.map(({ errors }) => errors).join(''),
    );
    assert.deepEqual([await pub.exit(), pub.out], [5, '']);
    assert.match(
      pub.errors,
      /^scalebus: \[unavailable\] no node answers at 127\.0\.0\.1:1 \(nothing listens there\); start one/,
    );
    const wrongRule = join(folder, 'wrong.yaml');
    writeFileSync(wrongRule, 'name: wrong\nfrom: /a\nwhere: velue > 1\nto: /b\n');
    const node = scalebus('node', '--listen', '127.0.0.1:0', '--label', label, '--rule', wrongRule);
    assert.equal(await node.exit(), 2);
    assert.match(node.errors, /wrong\.yaml:3:\d+: /);
    const taken = scalebus('node', '--listen', at.gateway, '--label', label);
    assert.equal(await taken.exit(), 5);
    assert.match(taken.errors, /address-in-use.+ is taken; stop the other program or give another port/);
    const flags = ['--name', 'gateway', '--listen', '127.0.0.1:0', '--seed', at.rules, '--label', label];
    const twin = scalebus('node', ...flags, '--config', patient);
    assert.equal(await twin.exit(), 5);
    assert.match(twin.errors, /name-taken.+another node named gateway answers at/);
    assert.equal(twin.errors.match(/another node named/g)?.length, 1);
  });

  it('node: Ctrl-C stops it with exit code 0, and the others see it leave', async () => {
    rules.kill('SIGINT');
    assert.equal(await rules.exit(), 0, rules.errors);
    await rules.until(/"kind":"stopped","name":"rules"/);
    await gateway.until(/^left rules /m);
    gateway.kill('SIGTERM');
    assert.equal(await gateway.exit(), 0, gateway.errors);
    assert.match(gateway.errors, /^\S+Z warning  an MQTT client was refused  clientId=loud .*reason=banned\n$/);
    // The fault that a report with a string as its temperature made.
    assert.match(rules.errors, /^\{"kind":"error","text":"a rule failed".*\}\n$/);
  });

  function scalebus(...args: string[]): Program {
    return programs.runCommand(`scalebus ${args.join(' ')}`, args);
  }

  /** A guest command over a real socket, in this process: starting one costs more than all that it does. */
  async function guest(node: string, ...args: string[]) {
    // `top` waits for its second sample, so its clock must go on by itself here.
    const terminal = Object.assign(new KeptTerminal(), { clock: new NodeClock() });
    const code = await createProgram(terminal).run([...args, '--node', node]);
    return { code, out: terminal.lines, errors: terminal.notes.join('\n') };
  }
});

const rule = `
name: hot
from: /device/boiler/{device}/message/property/report
where: value.properties.temperature > 30
select:
  temperature: value.properties.temperature
to: /alarm/{device}
`;

/** A device that answers each command with what it was asked. */
async function connectDevice(url: string, id: string): Promise<mqtt.MqttClient> {
  const client = await mqtt.connectAsync(url, { clientId: id, protocolVersion: 5 });
  client.on('message', (_topic, payload) => {
    const command = JSON.parse(payload.toString()) as { id: string; input: unknown };
    client.publish(`boiler/${id}/reply`, JSON.stringify({ id: command.id, output: command.input }), { qos: 1 });
  });
  await client.subscribeAsync(`boiler/${id}/command/+`, { qos: 1 });
  return client;
}
