/** The guides whose commands need the clients of Mosquitto. */
import assert from 'node:assert/strict';
import { readNamedBlock } from '../../docs/snippets.ts';
import { buildTimeoutMs } from '../../integration/built-package.ts';
import { GuideReader, untilPrinted } from '../../integration/guides/guide-reader.ts';
import { skipWithout } from '../needs.ts';

function describeGuide(page: string, define: (reader: GuideReader) => void): void {
  describe(`the commands of the guide ${page}`, function guide() {
    this.timeout(buildTimeoutMs);
    before(function needs() {
      skipWithout(this, ['sh', '-c', 'command -v mosquitto_sub && command -v mosquitto_passwd']);
    });
    define(new GuideReader(page));
  });
}

describeGuide('mqtt-broker', (reader) => {
  it('deliver a message to an MQTT client and to the bus', async () => {
    const [node, subscribe, publish, events] = reader.lines('start', 4);
    await reader.node(node);
    const client = await reader.open(subscribe);
    await reader.repeat('scalebus client info reader', /room\/\+/);
    const bus = await reader.listen(events);
    await reader.type(publish);
    await untilPrinted(client, /^21\.5$/m);
    await untilPrinted(bus, /^\/mqtt\/room\/kitchen /m);
  });
});

describeGuide('mqtt-sessions', (reader) => {
  it('deliver a message to a client on another node after its own node was killed', async () => {
    const [a, b, c] = reader.lines('cluster', 3);
    const killed = await reader.node(a, 'process');
    await reader.node(b);
    await reader.node(c);
    assert.match(await reader.typeAll('leave'), /^me /m);
    await killed.end();
    assert.equal(await reader.type(reader.block('return')), '21.5\n');
  });
});

describeGuide('mqtt-access', (reader) => {
  it('restrict a user to its topics with a password file and an ACL file, and ban clients', async () => {
    const [passwords, acl, node, publish] = reader.lines('files', 4);
    await reader.type(passwords);
    await reader.type(acl);
    await reader.node(node);
    const anna = 'mosquitto_pub -u anna -P secret -V 5 -q 1 -m on -t';
    const listener = await reader.listen("scalebus sub '/mqtt/**'");
    assert.match(await reader.type(`${anna} home/ben/light`), /Not authorized/);
    await reader.type(publish);
    await untilPrinted(listener, /^\/mqtt\/home\/anna\/light /m);
    assert.doesNotMatch(listener.text(), /ben/);
    assert.match(await reader.typeAll('deny'), /sends nonsense/);
    assert.match(await reader.type(`${anna} home/anna/a -i test-1`, 138), /Banned/i);
    await reader.type(`${anna} home/anna/a -i meter-7`);
  });

  it('give each listener its own logins', async () => {
    await reader.type(reader.lines('files', 4)[0]);
    await reader.save('acl', '');
    await reader.save('node.yaml', reader.block('listeners.yaml'));
    await untilPrinted(await reader.node('scalebus node --config node.yaml'), /^mqtt /m);
    await reader.type('mosquitto_pub -p 1884 -t a -m 1');
    await reader.type('mosquitto_pub -u anna -P secret -t a -m 1');
    assert.match(await reader.type('mosquitto_pub -t a -m 1', 4), /bad user name/);
  });

  it('reserve client ids and groups for their users', async () => {
    const password = 'a-password-for-all';
    const account = `{ key: ${password}, subscribe: [/mqtt/**] }`;
    const accounts = `accounts: { boilers: ${account}, worker1: ${account} }`;
    await reader.save('node.yaml', `${reader.block('names.yaml')}\n${accounts}`);
    await reader.node('scalebus node --config node.yaml --mqtt 127.0.0.1:1883');
    const subscribe = (user: string, id: string, exitCode = 0): Promise<string> =>
      reader.type(`mosquitto_sub -V 5 -u ${user} -P ${password} -i ${id} -t '$share/jobs/a' -E`, exitCode);
    assert.equal(await subscribe('worker1', 'worker1:a'), '');
    assert.match(await subscribe('boilers', 'boiler-1'), /denied/);
    assert.match(await subscribe('worker1', 'boiler-2', 133), /identifier not valid/i);
  });
});

describeGuide('resources', (reader) => {
  it('apply a plant to two nodes, read its alarm, and undo changes', async () => {
    const [core, gate] = reader.lines('start', 2);
    const [report, read] = reader.lines('report', 2);
    await reader.node(core);
    await reader.node(gate);
    await reader.save('plant.yaml', reader.block('plant.yaml'));
    assert.equal(await reader.type(reader.block('apply')), reader.block('applied'));
    await reader.type(report);
    await reader.repeat(read, /\/alarm\/b1 .*95/);

    const [diff, ...others] = reader.lines('undo', 7);
    await reader.save('plant.yaml', reader.block('plant.yaml').replace('> 90', '> 99'));
    assert.match(await reader.type(diff), /^-.*> 90\n\+.*> 99/m);
    await reader.type(reader.block('apply'));
    for (const line of others) await reader.type(line);
    assert.match(await reader.type('scalebus get rule/hot'), /> 90/);
    assert.doesNotMatch(await reader.type('scalebus get'), /boilers/);
  });
});

describeGuide('device-state', (reader) => {
  it('show a device that has reported, and its earlier reports in the stream of the reference', async () => {
    const [report, list, info] = reader.lines('see', 3);
    await reader.node('scalebus node --mqtt 127.0.0.1:1883 --registry --data data');
    await reader.save('reports.yaml', readNamedBlock('docs/guide/device-state.md', 'reports.yaml'));
    await reader.type('scalebus apply -f reports.yaml --wait');
    const watch = await reader.open('scalebus device watch');
    await reader.type(report);
    await reader.repeat(list, /boiler\/b1 +offline/);
    await untilPrinted(watch, /boiler\/b1 +offline/);
    assert.match(await reader.type(info), /temperature = 21\.5/);
    await reader.repeat('scalebus device history boiler/b1 --from 2h --every 5m', /21\.5/);
    assert.doesNotMatch(await reader.type('scalebus device history boiler/b1 --from 2h --to 1h --every 5m'), /21\.5/);
  });

  it('authenticate a device with the login of the config file, unless it is disabled', async () => {
    await reader.save('node.yaml', reader.block('logins.yaml'));
    await untilPrinted(await reader.node('scalebus node --config node.yaml'), /^mqtt /m);
    const report = "mosquitto_pub -u boiler/b1 -P first-secret -q 1 -t boiler/b1/report -m '{}'";
    await reader.type(report, 5);
    await reader.type('scalebus device put boiler/b1 --secret password=first-secret --disable');
    await reader.repeat(report, /Refused/);
    await reader.type('scalebus device put boiler/b1 --enable');
    await reader.type(report);
  });
});

describeGuide('history', (reader) => {
  it('record a report on a node with --history', async () => {
    await reader.node(reader.block('start'));
    await reader.type(`mosquitto_pub -t boiler/b1/report -m '{"temperature":31}'`);
    for (const line of reader.lines('first-question', 2)) await reader.repeat(line, /\b31}?$/m);
  });
});
