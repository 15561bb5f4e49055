import assert from 'node:assert/strict';
import { describe, it } from 'mocha';
import * as fc from 'fast-check';
import { ByteReader, ByteWriter, emptyBytes } from '../../../../src/base/bytes.ts';
import { wireVersion } from '../../../../src/base/limits.ts';
import { PayloadView } from '../../../../src/base/payload-view.ts';
import { readCallMetadata, type Route, writeCallMetadata } from '../../../../src/cluster/rpc/call-metadata.ts';
import { type FoundHead, RouteCache } from '../../../../src/cluster/rpc/serving/route-cache.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

describe('route cache', () => {
  it('returns the same object for equal plain calls', () => {
    const book = new RouteCache(wireVersion);
    read(book, metadata({ number: 3, define: thermostat, remainingMs: 10_000 }));
    const first = read(book, metadata({ number: 3, remainingMs: 10_000 }));
    assert.deepEqual(first?.route, thermostat);
    assert.equal(read(book, metadata({ number: 3, remainingMs: 10_000 })), first);
    assert.equal(read(book, metadata({ number: 3, remainingMs: 9999 }))?.remainingMs, 9999);
  });

  it('invalidates cached calls when a route is redefined', () => {
    const book = new RouteCache(wireVersion);
    read(book, metadata({ number: 3, define: thermostat, remainingMs: 10 }));
    read(book, metadata({ number: 3, remainingMs: 10 }));
    const other = { service: 'valve', instanceId: '', method: 'open' };
    read(book, metadata({ number: 3, define: other, remainingMs: 10 }));
    assert.deepEqual(read(book, metadata({ number: 3, remainingMs: 10 }))?.route, other);
  });

  it('refuses a route that was not defined', () => {
    assert.equal(read(new RouteCache(wireVersion), metadata({ number: 1, remainingMs: 10 })), undefined);
  });

  it('agrees with the uncached reader for any bytes in any order', async () => {
    const short = fc.uint8Array({ maxLength: 9 });
    const call = fc.record({ number: fc.nat(5000), remainingMs: fc.nat(70_000), isNamed: fc.boolean() });
    const written = call.map(({ number, remainingMs, isNamed }) =>
      metadata({ number, remainingMs, ...(isNamed ? { define: thermostat } : {}) }),
    );
    const near = fc
      .tuple(written, fc.nat(8), fc.nat(255))
      .map(([bytes, at, value]) => bytes.map((byte, index) => (index === at ? value : byte)));
    await fc.assert(
      fc.property(fc.array(fc.oneof(written, near, short), { maxLength: 30 }), (messages) => {
        const book = new RouteCache(wireVersion);
        const known = new Map<number, Route>();
        for (const bytes of [...messages, ...messages]) {
          const expected = readCallMetadata(new ByteReader(bytes), known, wireVersion);
          const found = read(book, bytes);
          assert.deepEqual(found && withoutMethod(found), expected);
        }
      }),
      fuzzRuns(500),
    );
  });
});

const thermostat: Route = { service: 'thermostat', instanceId: '', method: 'read' };

function metadata(parts: { number: number; remainingMs: number; define?: Route }): Uint8Array {
  const writer = new ByteWriter();
  const { number, remainingMs, define } = parts;
  writeCallMetadata(writer, { number, define, version: 1 }, { remainingMs, depth: 1, headers: undefined });
  return writer.take();
}

function read(book: RouteCache, bytes: Uint8Array): FoundHead | undefined {
  return book.read(PayloadView.of(bytes, emptyBytes));
}

function withoutMethod({ route, remainingMs, depth, headers }: FoundHead): object {
  return { route, remainingMs, depth, headers };
}
