import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { readProxyHeader } from '../../../src/io/transport/proxy-header.ts';
import { fuzzRuns } from '../../fuzz-runs.ts';

const binary = (hex: string): Buffer => Buffer.from(`0d0a0d0a000d0a515549540a${hex.replaceAll(' ', '')}`, 'hex');
const word = (value: number): string => value.toString(16).padStart(4, '0');
const headers = [
  [Buffer.from('PROXY TCP4 192.0.2.7 192.0.2.1 4711 1883\r\n'), '192.0.2.7:4711'],
  [Buffer.from('PROXY TCP6 2001:DB8:0::7 ::1 4711 1883\r\n'), '[2001:db8::7]:4711'],
  [Buffer.from('PROXY UNKNOWN\r\n'), undefined],
  [binary('21 11 0010 c0000207 c0000201 1267 075b 04000100'), '192.0.2.7:4711'],
  [binary(`21 21 0024 20010db8${'0'.repeat(23)}7 ${'0'.repeat(32)} 1267 075b`), '[2001:db8::7]:4711'],
  [binary('20 00 0000'), undefined],
  [binary('20 ff 0001 00'), undefined],
  [Buffer.from('PROXY UNKNOWN a\nb\r\n'), undefined],
] as const;

describe('the header of the PROXY protocol', () => {
  it('is parsed in both versions, once its last byte has arrived', () => {
    for (const [bytes, remote] of headers) {
      assert.deepEqual(readProxyHeader(Buffer.concat([bytes, Buffer.of(0x10)])), { length: bytes.length, remote });
      for (let end = 0; end < bytes.length; end += 1) {
        assert.equal(readProxyHeader(bytes.subarray(0, end)), 'incomplete');
      }
    }
  });

  it('is refused if it is too long, too short or something else', () => {
    const texts = ['\u0010', 'PROXY '.repeat(20), 'PROXY TCP4 ::1 ::1 1 1\r\n'].map((text) => Buffer.from(text));
    for (const bytes of [...texts, binary('21 11 ffff'), binary('21 11 0001 00')]) {
      assert.equal(readProxyHeader(bytes), 'malformed');
    }
  });

  it('is refused if it violates the specification', () => {
    const lines = ['1.2.3.4 ::1 1 1', '1.2.3.4 1.2.3.04 1 1', '1.2.3.4 1.2.3.4 01 1', '1.2.3.4 1.2.3.4 1 65536'];
    const texts = lines.map((line) => Buffer.from(`PROXY TCP4 ${line}\r\n`));
    for (const bytes of [...texts, ...['22 11', '11 11', '21 41', '21 13'].map((head) => binary(`${head} 0000`))]) {
      assert.equal(readProxyHeader(bytes), 'malformed');
    }
  });

  it('yields the same client address in both versions, and consumes no byte that follows', async () => {
    const client = fc.oneof(...[4, 16].map((size) => fc.uint8Array({ minLength: size, maxLength: size })));
    const property = fc.property(client, fc.nat(65_535), fc.uint8Array(), (ip, port, more) => {
      const [hex, isOld] = [Buffer.from(ip).toString('hex'), ip.length === 4];
      const host = isOld ? ip.join('.') : hex.replaceAll(/.{4}(?!$)/g, '$&:');
      const text = Buffer.from(`PROXY TCP${isOld ? 4 : 6} ${host} ${host} ${port} 0\r\n`);
      const rest = `${hex}${hex}${word(port)}0000 e0${word(more.length)}${Buffer.from(more).toString('hex')}`;
      const packed = binary(`21 ${isOld ? 11 : 21} ${word(2 * ip.length + 7 + more.length)} ${rest}`);
      const remotes = [text, packed].map((bytes) => {
        const header = readProxyHeader(Buffer.concat([bytes, more]));
        assert.ok(typeof header === 'object' && header.length === bytes.length);
        return header.remote;
      });
      assert.equal(remotes[0], remotes[1]);
      assert.ok(remotes[0]?.endsWith(`${isOld ? host : ''}:${port}`));
    });
    await fc.assert(property, fuzzRuns(500));
  });

  it('is never read out of bounds when one of its bytes is corrupt', async () => {
    const property = fc.property(fc.constantFrom(...headers), fc.nat(), fc.nat(255), ([bytes], at, value) => {
      const header = readProxyHeader(Uint8Array.from(bytes).with(at % bytes.length, value));
      return typeof header === 'string' || header.length <= bytes.length;
    });
    await fc.assert(property, fuzzRuns(5000));
  });
});
