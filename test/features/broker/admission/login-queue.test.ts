import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { after } from '../../../../src/base/clock.ts';
import { createAdmissionLayer } from '../../../../src/features/broker/admission/admission-layer.ts';
import { handshakesReadMax } from '../../../../src/io/transport/throttled-handshakes.ts';
import { LoginQueue } from '../../../../src/features/broker/admission/login-queue.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

/** Clients that give up after `timeoutMs`, and a server that works on one login at a time, for `costMs`. */
class Rig {
  readonly clock = new Simulator({ seed: 1 });
  readonly queue = new LoginQueue(this.clock);
  readonly admitted: string[] = [];
  begunCount = 0;
  costMs = 0;
  latencyMs = 5;
  timeoutMs = 10_000;
  #freeMs = 0;

  connect(remote = '10.0.0.1:1', isStuck = false): void {
    const { clock, queue } = this;
    const untilMs = after(clock.now(), this.timeoutMs);
    const finish = (): void => {
      if (clock.now() < untilMs) this.admitted.push(remote);
      queue.end(login, true);
    };
    const begin = (): void => {
      this.begunCount += 1;
      if (isStuck) return;
      this.#freeMs = Math.max(this.#freeMs, clock.now()) + this.costMs;
      clock.setTimer(after(clock.now(), this.#freeMs - clock.now() + this.latencyMs), finish);
    };
    const login = { remote, begin };
    clock.setTimer(untilMs, () => queue.cancel(login));
    queue.add(login);
  }

  /** Returns the logins a second that have succeeded meanwhile. */
  offer(perSecond: number, seconds: number): number {
    const before = this.admitted.length;
    for (let count = 0; count < perSecond * seconds; count += 1) {
      this.connect();
      this.clock.run(1000 / perSecond);
    }
    return (this.admitted.length - before) / seconds;
  }
}

describe('the login queue', () => {
  it('starts only a few logins while the messages of connected clients are delayed, and more afterwards', () => {
    const rig = new Rig();
    for (let count = 0; count < 100; count += 1) rig.queue.noteMessageFinished(rig.clock.now() - 5000);
    for (let count = 0; count < 100; count += 1) rig.connect(undefined, true);
    assert.equal(rig.begunCount, 16);
    rig.clock.run(1500);
    assert.equal(rig.begunCount, 100);
  });

  it('starts only a few logins while no message of connected clients completes', () => {
    const rig = new Rig();
    for (let count = 0; count < 100; count += 1) {
      rig.queue.noteMessageArrived(rig.clock.now());
      rig.clock.run(20);
    }
    for (let count = 0; count < 100; count += 1) rig.connect(undefined, true);
    assert.equal(rig.begunCount, 16);
  });

  it('starts logins immediately on an idle node, without a timer', () => {
    const clock = new Simulator({ seed: 1 });
    const queue = new LoginQueue(clock);
    let begunCount = 0;
    for (let at = 0; at < 100; at += 1) queue.add({ remote: '10.0.0.1:1', begin: () => void (begunCount += 1) });
    assert.deepEqual([begunCount, clock.pendingCount], [100, 0]);
  });

  for (const [capacity, timeoutMs] of [
    [20, 10_000],
    [200, 10_000],
    [200, 3000],
  ] as const) {
    it(`sustains ${capacity} logins a second at ten times that load, with a client timeout of ${timeoutMs} ms`, () => {
      const rig = Object.assign(new Rig(), { costMs: 1000 / capacity, timeoutMs });
      const rates = [rig.offer(10 * capacity, 20), rig.offer(10 * capacity, 20)];
      assert.ok(
        rates.every((rate) => rate >= 0.9 * capacity),
        `${rates.join(' and ')} logins a second`,
      );
    });
  }

  it('lets the logins of a slow authentication server run in parallel', () => {
    const rig = Object.assign(new Rig(), { latencyMs: 1500 });
    for (let at = 0; at < 2000; at += 1) rig.connect();
    rig.clock.run(10_000);
    assert.equal(rig.admitted.length, 2000);
  });

  it('recovers its rate after an authentication server has become slow', () => {
    const rig = Object.assign(new Rig(), { costMs: 5 });
    rig.offer(400, 5);
    rig.latencyMs = 1500;
    rig.offer(400, 40);
    const rate = rig.offer(400, 10);
    assert.ok(rate >= 180, `${rate} logins a second`);
  });

  it('keeps its limit between bursts', () => {
    const rig = Object.assign(new Rig(), { costMs: 1, latencyMs: 100 });
    for (let burst = 1; burst <= 10; burst += 1) {
      for (let at = 0; at < 300; at += 1) rig.connect();
      rig.clock.run(600);
      assert.equal(rig.admitted.length, burst * 300);
      rig.clock.run(5000);
    }
  });

  it('lets other logins proceed in place of stuck ones', () => {
    const rig = new Rig();
    for (let at = 0; at < 300; at += 1) rig.connect('10.0.0.1:1', true);
    rig.connect('10.0.0.2:1');
    rig.clock.run(5000);
    assert.deepEqual(rig.admitted, ['10.0.0.2:1']);
  });

  it('admits the clients of other addresses while one address floods it', () => {
    const rig = Object.assign(new Rig(), { costMs: 10 });
    rig.offer(1000, 5);
    for (let at = 0; at < 50; at += 1) rig.connect(`10.0.1.${at}:1`);
    rig.offer(1000, 5);
    assert.equal(rig.admitted.filter((remote) => remote.startsWith('10.0.1.')).length, 50);
  });

  it('starts no login for a client that has disconnected', () => {
    const rig = Object.assign(new Rig(), { latencyMs: 1000 });
    while (rig.queue.waitingCount === 0) rig.connect();
    const expected = rig.begunCount + 1;
    rig.timeoutMs = 100;
    rig.connect();
    rig.clock.run(10_000);
    assert.deepEqual([rig.begunCount, rig.queue.waitingCount], [expected, 0]);
  });

  it('warns while logins queue up', () => {
    const rig = Object.assign(new Rig(), { costMs: 10 });
    rig.offer(500, 5);
    assert.match(rig.queue.findWarnings()[0]?.message ?? '', /^\d+ clients wait to log in, the oldest for \d s/);
    rig.clock.run(10_000);
    assert.deepEqual(rig.queue.findWarnings(), []);
  });
});

function createLayerRig() {
  const clock = new Simulator({ seed: 1 });
  const queue = new LoginQueue(clock);
  const logins = { isCrowded: false, createHandshakeQueue: () => queue.createHandshakeQueue() };
  const layer = createAdmissionLayer(clock, logins, 10_000);
  const timeouts: string[] = [];
  const passed: string[] = [];
  const arrive = (remote: string, hello = 'hello'): PassThrough => {
    const stream = new PassThrough();
    layer(
      { stream, remote, certificate: undefined },
      {
        pass: () => passed.push(remote),
        refuse: (why) => assert.fail(why),
        restartTimeout: (timeoutMs) => timeouts.push(`${remote} ${timeoutMs ?? 'default'}`),
      },
    );
    if (hello !== '') stream.emit('data', Buffer.from(hello));
    return stream;
  };
  return { clock, queue, logins, passed, timeouts, arrive };
}

describe('a TLS handshake', () => {
  it('waits while logins are backed up, then picks the newest client that has sent data and is still connected', () => {
    const { clock, queue, logins, passed, arrive } = createLayerRig();
    arrive('first');
    logins.isCrowded = true;
    const old = arrive('old');
    arrive('gone').emit('close');
    arrive('ended').emit('end');
    arrive('silent', '');
    clock.run(2000);
    arrive('new');
    assert.deepEqual([passed, queue.waitingCount, queue.findWarnings().length], [['first'], 2, 1]);
    logins.isCrowded = false;
    clock.run(100);
    assert.deepEqual(passed, ['first', 'new', 'old']);
    assert.equal(String(old.read()), 'hello');
  });

  it('is not timed out while it waits, unless the client is silent', () => {
    const { clock, logins, timeouts, arrive } = createLayerRig();
    logins.isCrowded = true;
    arrive('silent', '');
    arrive('client');
    assert.deepEqual(timeouts, ['client 600000']);
    logins.isCrowded = false;
    clock.run(100);
    assert.deepEqual(timeouts, ['client 600000', 'client default']);
  });

  it('starts at a low rate in spite of crowded logins, once a client has waited for connectTimeout', () => {
    const { clock, logins, passed, arrive } = createLayerRig();
    logins.isCrowded = true;
    for (let index = 0; index < 100; index += 1) arrive(`127.0.0.2:${2000 + index}`);
    clock.run(9990);
    assert.equal(passed.length, 0);
    clock.run(1000);
    assert.equal(passed.length, 50);
    clock.run(1000);
    assert.equal(passed.length, 100);
  });

  it('starts for fewer clients per turn than TLS can continue, and lets no address starve another', () => {
    const { clock, passed, arrive } = createLayerRig();
    for (let index = 0; index < 1000; index += 1) arrive(`127.0.0.2:${2000 + index}`);
    assert.ok(passed.length < handshakesReadMax);
    arrive('127.0.0.3:2000');
    clock.run(1000);
    assert.equal(passed.length, 1001);
    assert.ok(passed.indexOf('127.0.0.3:2000') < 20);
  });
});
