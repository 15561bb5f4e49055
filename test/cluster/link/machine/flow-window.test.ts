import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { toMonotonicMs } from '../../../../src/base/clock.ts';
import { FlowWindow } from '../../../../src/cluster/link/machine/flow-window.ts';

const kiB = 1024;
const windowBytes = 256 * kiB;
const fragment = 64 * kiB;
const at = toMonotonicMs;

describe('flow window of long payloads', () => {
  it('has no limit for a peer that does not respond to probes', () => {
    const flowWindow = new FlowWindow(windowBytes);
    for (let count = 0; count < 1000; count += 1) assert.equal(flowWindow.onWritten(at(0), fragment), 0);
    assert.ok(flowWindow.isOpen);
  });

  it('closes after a small window while short frames are sent, and reopens on a probe response', () => {
    const flowWindow = makeWindow();
    flowWindow.onShortFrame();
    const probes = fill(flowWindow, 0);
    assert.equal(probes.length, windowBytes / fragment);
    flowWindow.onEcho(at(1), probes[1] ?? 0);
    assert.ok(flowWindow.isOpen);
    assert.equal(fill(flowWindow, 1).length, 2);
  });

  it('grows a few megabytes after the last short frame', () => {
    const flowWindow = makeWindow();
    flowWindow.onShortFrame();
    let written = 0;
    while (flowWindow.windowBytes === windowBytes) {
      for (const probe of fill(flowWindow, 0)) {
        written += fragment;
        flowWindow.onEcho(at(0), probe);
      }
    }
    assert.ok(written >= 4 * kiB * kiB && written <= 5 * kiB * kiB, `${written}`);
    flowWindow.onShortFrame();
    assert.equal(flowWindow.windowBytes, windowBytes);
  });

  it('ignores unknown, duplicate and late probe responses', () => {
    const flowWindow = makeWindow();
    flowWindow.onShortFrame();
    const [first = 0] = fill(flowWindow, 0);
    for (const forged of [0, -1, 99, 0x7fff_ffff, -0x8000_0000]) flowWindow.onEcho(at(1), forged);
    assert.ok(!flowWindow.isOpen);
    flowWindow.onEcho(at(1), first);
    assert.equal(fill(flowWindow, 1).length, 1);
    flowWindow.onEcho(at(2), first);
    assert.ok(!flowWindow.isOpen);
  });

  it('gives a distant peer its full rate, and a near one the smallest window', () => {
    const far = pathOf(50, 50_000);
    assert.ok(far >= 50 * 50_000, `${far}`);
    assert.ok(far <= 16 * kiB * kiB, `${far}`);
    const near = pathOf(0.3, 300_000);
    assert.ok(near < 2 * windowBytes, `${near}`);
  });

  it('is open when the peer has responded to every probe', async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.record({ bytes: fc.integer({ min: 1, max: 262_144 }), isShort: fc.boolean() }), {
          minLength: 30,
          maxLength: 200,
        }),
        (steps) => {
          const flowWindow = makeWindow();
          let last = 0;
          for (const { bytes, isShort } of steps) {
            if (isShort) flowWindow.onShortFrame();
            if (!flowWindow.isOpen) flowWindow.onEcho(at(0), last);
            assert.ok(flowWindow.isOpen);
            last = flowWindow.onWritten(at(0), bytes) || last;
          }
        },
      ),
    );
  });
});

function makeWindow(): FlowWindow {
  const flowWindow = new FlowWindow(windowBytes);
  flowWindow.isOn = true;
  return flowWindow;
}

/** Writes until the window is full. Returns the probes that were sent. */
function fill(flowWindow: FlowWindow, now: number): number[] {
  const probes: number[] = [];
  while (flowWindow.isOpen) {
    const probe = flowWindow.onWritten(at(now), fragment);
    if (probe > 0) probes.push(probe);
  }
  return probes;
}

/** The window after 64 MiB beside short frames, on a path with the given round-trip time and bandwidth. */
function pathOf(roundTripMs: number, bytesPerMs: number): number {
  const flowWindow = makeWindow();
  const onWay: { readonly probe: number; readonly dueMs: number }[] = [];
  let freeAt = 0;
  let now = 0;
  for (let written = 0; written < 64 * kiB * kiB;) {
    flowWindow.onShortFrame();
    while (flowWindow.isOpen) {
      written += fragment;
      freeAt = Math.max(freeAt, now) + fragment / bytesPerMs;
      const probe = flowWindow.onWritten(at(now), fragment);
      if (probe > 0) onWay.push({ probe, dueMs: freeAt + roundTripMs });
    }
    const next = onWay.shift();
    assert.ok(next !== undefined, 'closed with no probe on its way');
    now = Math.max(now, next.dueMs);
    flowWindow.onEcho(at(now), next.probe);
  }
  return flowWindow.windowBytes;
}
