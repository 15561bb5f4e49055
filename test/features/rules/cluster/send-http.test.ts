import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { sendHttp } from '../../../../src/features/rules/cluster/send-http.ts';

const data = { place: 'Köln' };
const json = JSON.stringify(data);
const picture = new Uint8Array([0xff, 0xd8, 0xff, 0xe0, 0, 1]);

const answers: readonly (readonly [what: string, type: string, sent: Uint8Array, body: unknown, status?: number])[] = [
  ['JSON in Latin-1', 'application/json; charset=ISO-8859-1', Buffer.from(json, 'latin1'), data],
  ['UTF-8 that is called Latin-1', 'application/json; charset=ISO-8859-1', Buffer.from(json), data],
  ['a text in windows-1252', 'text/plain;charset="windows-1252"', Buffer.from([0x80]), '€'],
  ['a text in GBK', 'text/plain; charset=GBK', Buffer.from([0xd5, 0xfd, 0xb3, 0xa3]), '正常'],
  ['an unknown charset', 'text/plain; charset=utf8mb4', Buffer.from('Köln'), 'Köln'],
  ['a mark of UTF-8 against the charset', 'application/json; charset=GBK', Buffer.from(`\uFEFF${json}`), data],
  ['a mark of UTF-16LE', 'application/json', Buffer.from(`\uFEFF${json}`, 'utf16le'), data],
  ['a mark of UTF-16BE', 'application/json', Buffer.from(`\uFEFF${json}`, 'utf16le').swap16(), data],
  ['a picture', 'image/jpeg; charset=ISO-8859-1', picture, picture],
  ['a picture that is a text', 'image/svg+xml', Buffer.from('<svg/>'), '<svg/>'],
  ['bytes without a type', '', picture, picture],
  ['bytes that are valid UTF-8', 'application/octet-stream', Buffer.from([8, 1]), new Uint8Array([8, 1])],
  ['a text that is called bytes', 'application/octet-stream', Buffer.from('Köln\n'), 'Köln\n'],
  ['no body', '', Buffer.alloc(0), ''],
  ['the bytes of a failure', '', Buffer.from([0x61, 0xff]), 'a\uFFFD', 400],
];

describe('the response to an HTTP request of a rule', () => {
  const server = createServer(({ url = '' }, response) => {
    const [, type, sent, , status = 200] = answers[Number(url.slice(1))] ?? [];
    response.writeHead(status, type ? { 'content-type': type } : {}).end(sent);
  });
  before(() => once(server.listen(0, '127.0.0.1'), 'listening'));
  after(() => server.close().closeAllConnections());

  for (const [at, [what, , , body, status = 200]] of answers.entries()) {
    it(`is read correctly for ${what}`, async () => {
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/${at}`;
      const request = { method: 'GET', url, headers: {}, body: undefined, timeoutMs: 60_000 };
      assert.deepEqual(await sendHttp(request, new AbortController().signal), { status, body });
    });
  }
});
