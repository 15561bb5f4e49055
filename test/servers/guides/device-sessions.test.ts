/** The guides to devices whose commands need curl or the clients of Mosquitto. */
import assert from 'node:assert/strict';
import { buildTimeoutMs } from '../../integration/built-package.ts';
import { GuideReader, untilPrinted } from '../../integration/guides/guide-reader.ts';
import { skipWithout } from '../needs.ts';

const report = (temperature: number): string =>
  `mosquitto_pub -q 1 -t boiler/b1/report -m '{"temperature":${temperature}}'`;

describe('the guides to devices', function guides() {
  this.timeout(buildTimeoutMs);
  before(function needs() {
    skipWithout(this, ['sh', '-c', 'command -v mosquitto_pub && command -v curl']);
  });

  describe('on connecting them', () => {
    const reader = new GuideReader('devices');

    it('accept a report, show a mistyped topic below /mqtt, and read a batch', async () => {
      await reader.save('boiler.yaml', reader.block('product'));
      await reader.save('batch.yaml', reader.block('batch'));
      await reader.node(`${reader.block('start')} --devices json,batch.yaml`);
      const all = await reader.listen("scalebus sub '/mqtt/**'");
      await reader.type(reader.lines('report', 2)[1]);
      await reader.repeat('scalebus device info boiler/b2', /temperature = 21\.5/);
      await reader.type("mosquitto_pub -t boiler/b2/reprot -m '{}'");
      await untilPrinted(all, /^\/mqtt\/boiler\/b2\/reprot /m);
      await reader.type(`mosquitto_pub -q 1 -t boiler/b1/batch -m '${reader.block('batch-payload')}'`);
      await reader.repeat('scalebus device info boiler/b1', /temperature = 21\b/);
    });
  });

  describe('on managing them', () => {
    const reader = new GuideReader('device-state');

    it('add, command and read a device over HTTP', async () => {
      const [put, command, read, table] = reader.lines('http', 4);
      await reader.nodeWithToken('scalebus node --mqtt 127.0.0.1:1883 --http 127.0.0.1:7780');
      assert.match(await reader.type(put), /added/);
      assert.match(await reader.type(command), /"status":"kept"/);
      const info = await reader.type('scalebus device info boiler/b1');
      assert.match(info, /^kept +restart/m);
      assert.doesNotMatch(info, /first-secret/);
      const offline = `curl -H "authorization: Bearer $TOKEN" 'http://127.0.0.1:7780/api/devices?state=offline'`;
      assert.match(await reader.type(offline), /"devices":\[\]/);
      await reader.type(report(21.5));
      await reader.repeat(offline, /"device":"boiler\/b1"/);
      await reader.repeat(read, /"temperature":21\.5/);
      assert.match(await reader.type(table), /"device":"boiler\/b1".*"values":\{"temperature":21\.5\}/);
    });
  });

  describe('on their history', () => {
    const reader = new GuideReader('history');

    it('give Grafana rows with a time, a group and a mean, for a read-only token', async () => {
      const password = 'choose a long password';
      await reader.node(`${reader.block('start')} --registry --http 127.0.0.1:7780`);
      await reader.save('anna.yaml', `{ kind: account, name: anna, password: ${password}, manage: ['*'] }`);
      await reader.type('scalebus apply -f anna.yaml --wait');
      await reader.type(report(31));
      delete reader.env['SCALEBUS_NODE'];
      reader.secrets.push(password);
      await reader.type('scalebus login http://127.0.0.1:7780 --user anna');
      reader.secrets.push(password);
      const [token] = (await reader.type(reader.block('grafana-token').trim())).split('\n');
      const [fromMs, toMs] = [Date.now() - 3_600_000, Date.now() + 60_000];
      const { pathname, search } = new URL(
        reader.block('grafana').replace('${__timeFrom}', `${fromMs}`).replace('${__timeTo}', `${toMs}`),
      );
      const url = `http://127.0.0.1:7780${pathname}${search}`;
      const curl = `curl -s -H 'Authorization: Bearer ${token}'`;
      await reader.repeat(`${curl} '${url}'`, /"mean":31/);
      const { rows } = JSON.parse(await reader.type(`${curl} '${url}'`)) as { rows: Record<string, unknown>[] };
      assert.ok(rows.length >= 12);
      for (const { timeMs, group, mean } of rows) {
        assert.ok(typeof timeMs === 'number' && timeMs % 300_000 === 0 && timeMs > fromMs - 300_000 && timeMs < toMs);
        assert.ok(group === 'boiler/b1' && (mean === null || mean === 31));
      }
      assert.match(await reader.type(`curl -s '${url}'`), /unauthorized/);
      const removal = `-H 'content-type: application/json' -d '{"device":"boiler/b1"}' http://127.0.0.1:7780/api/readings/remove`;
      assert.match(await reader.type(`${curl} ${removal}`), /unauthorized/);
    });
  });

  describe('on files', () => {
    const reader = new GuideReader('files');

    it('start a node whose port serves a signed URL in the documented form', async () => {
      const [node = '', put, , , sign] = reader.lines('commands', 6);
      await reader.node(node.replace(':8090', ':0'));
      await reader.save('boiler-1.2.bin', 'the firmware');
      await reader.type(put);
      await reader.repeat(sign, /^http:/);
      const [url = ''] = (await reader.type(sign)).split('\n');
      assert.equal(await (await fetch(url)).text(), 'the firmware');
      const toForm = (address: string): string => new URL(address).pathname.replace(/[\w-]{32}/, 'TICKET');
      assert.equal(toForm(url), toForm(reader.block('address')));
    });
  });
});
