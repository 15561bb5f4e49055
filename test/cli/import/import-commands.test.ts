import assert from 'node:assert/strict';
import { existsSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { RealBrokers } from '../../integration/real-brokers.ts';
import { makeCommandLine } from '../cli-fixture.ts';

async function scalebus(...words: string[]): Promise<string> {
  const { run, terminal } = makeCommandLine();
  return [await run(...words), ...terminal.lines, ...terminal.notes].join('\n');
}

describe('the commands for migrating from another broker', () => {
  const real = new RealBrokers();

  it('import writes files that pass the check, and overwrites none without --force @slow', async () => {
    const ca = `${process.cwd()}/test/fixtures/tls/cluster-ca.pem`;
    const bridge = `connection up\naddress h\ntopic a/# both 1 "" b/\nremote_password p\nbridge_cafile ${ca}\nrestart_timeout 5`;
    const source = real.file('old.conf', `listener 1883\nallow_anonymous true\nuser m\n${bridge}`);
    const words = ['import', source, '--out', dirname(source)];
    assert.match(
      await scalebus(...words),
      /^0\nwrote .*scalebus.yaml\nwrote .*bridges.yaml\nleft out: .*old.conf:3: user:/,
    );
    assert.match(await scalebus('check', real.file('scalebus.yaml'), real.file('bridges.yaml')), /^0\n.*ok.*\n.*ok/);
    if (process.platform !== 'win32') assert.equal(statSync(real.file('bridges.yaml')).mode & 0o777, 0o600);
    assert.match(await scalebus(...words), /^2\n.*exists/);
    assert.match(await scalebus(...words, '--force'), /^0/);
  });

  it('import writes nothing for a file of another format', async () => {
    const source = real.file('emqx.conf', 'node { name = a }\nport = 1');
    assert.match(
      await scalebus('import', source, '--out', dirname(source)),
      /^2\n.*no known format; --as takes mosquitto/,
    );
    assert.ok(!existsSync(real.file('scalebus.yaml')));
  });

  it('retained copy keeps existing messages of the target, and lists those that it rejects @slow', async () => {
    const [from, to] = [await real.start(), await real.start({ payloadBytesMax: 5, devices: true })];
    const [writer, other] = [await real.connect(from.url), await real.connect(to.url)];
    const flags = { qos: 1, retain: true, properties: { contentType: 'text' } } as const;
    for (const [topic, text] of Object.entries({ a: 'old', b: 'old', c: 'too long' })) {
      await writer.publishAsync(topic, text, flags);
    }
    await other.publishAsync('a', 'new', flags);
    await writer.publishAsync('p/d/event/press', '1', flags);
    const events: string[] = [];
    to.node.bus.subscribe('/device/**', ({ topic }) => void events.push(topic));
    const words = ['retained', 'copy', from.url, to.url, '--quiet-time', '200ms'];
    assert.match(
      await scalebus(...words),
      /^1\nnot copied: c: .*\nretained messages copied: 2; kept as the target has them: 1$/,
    );
    const seen = new Promise((resolve) => {
      other.once('message', (_topic, payload, { properties }) => resolve([String(payload), properties?.contentType]));
    });
    await other.subscribeAsync('b');
    assert.deepEqual(await seen, ['old', 'text']);
    assert.deepEqual(events, []);
    assert.match(await scalebus(...words, '--replace', '--filter', 'a'), /^0\nretained messages copied: 1$/);
  });

  it('retained copy rejects a password on the command line, and does not show it', async () => {
    const answer = await scalebus('retained', 'copy', 'mqtt://ann:hidden@127.0.0.1:1', '127.0.0.1:2');
    assert.match(answer, /^2\n.*SCALEBUS_FROM_PASSWORD/);
    assert.doesNotMatch(answer, /hidden/);
  });
});
