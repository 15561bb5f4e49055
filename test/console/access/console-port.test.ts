import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { Server } from 'node:http';
import { Socket } from 'node:net';
import { ConsolePort, requestMs } from '../../../src/console/access/console-port.ts';
import { must } from '../../../src/base/assert.ts';
import type { Clock } from '../../../src/base/clock.ts';
import { findIpRange, type IpRange } from '../../../src/base/ip-range.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { SpentClock } from '../../spent-clock.ts';

function open(proxies: readonly IpRange[] = [], clock: Clock = new SpentClock()) {
  const port = new ConsolePort({ clock, logger: silentLogger }, proxies);
  const server = new Server().removeAllListeners('connection');
  port.watch(server, 11_000);
  const connect = (address: string, bytesRead: number): Socket => {
    const socket = Object.defineProperties(new Socket(), {
      remoteAddress: { value: address },
      bytesRead: { value: 0, configurable: true },
    });
    server.emit('connection', socket);
    return Object.defineProperty(socket, 'bytesRead', { value: bytesRead });
  };
  const connectMany = (length: number, bytesRead: number): Socket[] =>
    Array.from({ length }, () => connect('192.0.2.1', bytesRead));
  return { port, server, connect, connectMany };
}

const listOpen = (sockets: readonly Socket[]): number[] =>
  sockets.flatMap(({ destroyed }, at) => (destroyed ? [] : at));
const listFrom = (first: number): number[] => Array.from({ length: 1000 }, (_, at) => first + at);

describe('unauthenticated console connections', () => {
  it('are limited to 1,000, and the oldest silent ones are evicted first', () => {
    assert.deepEqual(listOpen(open().connectMany(1200, 0)), listFrom(200));
  });

  it('are evicted only for another address when all have started a request', () => {
    const { connect, connectMany } = open();
    const sockets = connectMany(1200, 1);
    assert.deepEqual(listOpen(sockets), listFrom(0));
    sockets.push(connect('192.0.2.2', 1));
    assert.deepEqual(listOpen(sockets), [...listFrom(0).slice(1), 1200]);
  });

  it('do not count after a login', () => {
    const { port, connectMany } = open();
    const known = connectMany(1000, 0);
    for (const socket of known) port.onLogin(socket);
    assert.equal(listOpen([...known, ...connectMany(1200, 0)]).length, 2000);
  });

  it('keep their eviction order after a response, and are not tracked again after they were closed', () => {
    const { server, connectMany } = open();
    const sockets = connectMany(1001, 0);
    for (const socket of sockets) {
      const response = new EventEmitter();
      server.emit('request', { socket, headers: {} }, response);
      response.emit('finish');
    }
    assert.deepEqual(listOpen(sockets), listFrom(1));
  });
});

describe('an idle console connection', () => {
  it('outlasts the one-minute idle timeout of a load balancer, and then ends', () => {
    const simulator = new Simulator({ seed: 1 });
    const { server, connect } = open([], simulator);
    const socket = connect('192.0.2.1', 1);
    const response = new EventEmitter();
    server.emit('request', { socket, headers: {} }, response);
    response.emit('finish');
    simulator.run(61_000);
    assert.deepEqual([socket.destroyed, server.keepAliveTimeout > 61_000], [false, true]);
    simulator.run(requestMs);
    assert.equal(socket.destroyed, true);
  });

  it('ends soon while more than half of the connections are in use', () => {
    const { port, server, connect } = open();
    const sockets = Array.from({ length: 5501 }, () => {
      const socket = connect('192.0.2.1', 1);
      port.onLogin(socket);
      return socket;
    });
    const crowdedMs = server.keepAliveTimeout;
    assert.equal(crowdedMs, 5000);
    sockets[0]?.emit('close');
    assert.ok(server.keepAliveTimeout > 61_000);
  });
});

describe('unauthenticated connections from a trusted proxy', () => {
  const proxies = [must(findIpRange('192.0.2.1'), 'a range')];
  const headers = { 'x-forwarded-for': '198.51.100.7' };

  for (const isAnswered of [false, true]) {
    it(`count against the client that sends a slow body, ${isAnswered ? 'after' : 'before'} the response`, () => {
      const { server, connectMany } = open(proxies);
      const sockets = connectMany(1000, 1);
      for (const socket of sockets) {
        const response = new EventEmitter();
        server.emit('request', { socket, headers }, response);
        if (isAnswered) response.emit('finish');
        Object.defineProperty(socket, 'bytesRead', { value: 2 });
      }
      assert.deepEqual(listOpen([...sockets, ...connectMany(10, 1)]), listFrom(10));
    });
  }

  it('keep their deadline when a request names the client', () => {
    const simulator = new Simulator({ seed: 1 });
    const { server, connect } = open(proxies, simulator);
    const socket = connect('192.0.2.1', 1);
    simulator.run(requestMs - 1000);
    server.emit('request', { socket, headers }, new EventEmitter());
    assert.equal(socket.destroyed, false);
    simulator.run(2000);
    assert.equal(socket.destroyed, true);
  });
});
