import assert from 'node:assert/strict';
import { type ChannelOwner, MqttChannel } from '../../../../src/features/broker/gateway/mqtt-channel.ts';
import type { Connection } from '../../../../src/io/transport/connections.ts';
import { findWriteTimeSlice } from '../../../../src/io/transport/write-time-slice.ts';
import { SpentClock } from '../../../spent-clock.ts';

function open(clock: SpentClock, log: string[], onFrame: (bytes: Uint8Array) => void = () => undefined): MqttChannel {
  const connection: Connection = {
    remote: '',
    certificate: undefined,
    bufferedBytes: 0,
    write: () => {
      clock.spend(1);
      log.push('write');
    },
    listen: () => undefined,
    pause: () => void log.push('pause'),
    resume: () => void log.push('resume'),
    end: () => undefined,
    destroy: () => undefined,
  };
  const channel = new MqttChannel({ connection, clock, bufferedBytesMax: 2 ** 30, onGone: () => undefined }, 100);
  const owner: ChannelOwner = {
    onFrame: (bytes) => {
      log.push(`packet ${bytes[2]}`);
      onFrame(bytes);
      return 'more';
    },
    onInvalidPacket: () => assert.fail('garbage'),
    onSilence: () => assert.fail('silence'),
    onClosed: () => void log.push('closed'),
  };
  channel.open(owner);
  return channel;
}

describe('MQTT channels', () => {
  it('spread the fan-out of one message over several turns', () => {
    const [clock, log] = [new SpentClock(), new Array<string>()];
    for (let count = 0; count < 50; count += 1) open(clock, log).send(Uint8Array.of(0xd0, 0));
    assert.deepEqual(
      clock.countTurns(() => log.length),
      [15, 15, 15, 5],
    );
  });

  it('spread the fan-out of a long message too, and hold it in memory only once', () => {
    const [clock, log, packet] = [new SpentClock(), new Array<string>(), new Uint8Array(2 * 2 ** 20)];
    for (let count = 0; count < 50; count += 1) open(clock, log).send(packet);
    assert.deepEqual(
      clock.countTurns(() => log.length),
      [15, 15, 15, 5],
    );
  });

  for (const how of ['end', 'destroy'] as const) {
    it(`resume reading after ${how}, because a connection reports its close only after its unread bytes`, () => {
      const [clock, log] = [new SpentClock(), new Array<string>()];
      const channel: MqttChannel = open(clock, log, () => channel[how]());
      findWriteTimeSlice(clock).countMessage(17 * 2 ** 20);
      channel.onBytes(Uint8Array.of(0xe0, 1, 0));
      clock.countTurns(() => 0);
      assert.deepEqual(log, ['pause', 'packet 0', 'resume']);
    });
  }

  it('resume reading once large messages are written, and lose nothing that arrived before the connection closed', () => {
    const [clock, log] = [new SpentClock(), new Array<string>()];
    const [reader, large] = [open(clock, log), new Uint8Array(17 * 2 ** 20)];
    const [sender, other] = [open(clock, log, () => reader.send(large)), open(clock, log)];
    const buffer = Uint8Array.of(0x30, 1, 1, 0x30, 1, 2);
    sender.onBytes(buffer);
    other.onBytes(buffer.fill(3, 2).subarray(0, 3));
    buffer.fill(0);
    sender.onClosed();
    assert.deepEqual(log.splice(0), ['packet 1', 'pause', 'pause']);
    clock.countTurns(() => 0);
    assert.deepEqual(log, ['write', 'packet 2', 'write', 'packet 3', 'resume', 'resume', 'closed']);
  });
});
