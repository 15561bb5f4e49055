import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { generate } from 'mqtt-packet';

/** An MQTT 3.1.1 client that costs little, so that the brokers get the processors. Its packets are below 128 bytes, and each payload begins with a number. */
export class SmallClient {
  /** The numbers of the messages that it has got. */
  readonly numbers: number[] = [];
  /** CONNACK, SUBACK and PUBACK. */
  answerCount = 0;
  readonly #socket: Socket;
  #rest: Buffer = Buffer.alloc(0);
  #check: (() => void) | undefined;

  constructor(port: number, clientId: string, clean: boolean) {
    this.#socket = connect({ host: '127.0.0.1', port, noDelay: true });
    this.#socket.on('data', (bytes: Buffer) => this.#read(Buffer.concat([this.#rest, bytes])));
    this.#socket.write(generate({ cmd: 'connect', clientId, clean }));
  }

  until(condition: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(
        () => reject(new Error(`a client got no answer after ${this.numbers.length} messages`)),
        120_000,
      );
      this.#check = () => {
        if (!condition()) return;
        clearTimeout(timer);
        resolve();
      };
      this.#check();
    });
  }

  /** Once, directly after the start. */
  async subscribe(topic: string, qos: 0 | 1): Promise<void> {
    this.#socket.write(generate({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos }] }));
    await this.until(() => this.answerCount === 2);
  }

  /** Publishes numbered messages of 64 bytes, and waits for their acknowledgements. A retained message has its number in the topic too. */
  async publish(topic: string, from: number, count: number, how: 0 | 1 | 'retained'): Promise<void> {
    if (this.answerCount === 0) await this.until(() => this.answerCount > 0);
    const answers = this.answerCount + count;
    const bytes = Buffer.alloc(count * 128);
    let at = 0;
    for (let number = from; number < from + count; number += 1) {
      const length = bytes.write(how === 'retained' ? `${topic}/${number}` : topic, at + 4);
      bytes.set([how === 'retained' ? 0x33 : 0x30 + how * 2, length + (how === 0 ? 66 : 68), 0, length], at);
      at += 4 + length;
      if (how !== 0) at = bytes.writeUInt16BE((number % 65_535) + 1, at);
      at = bytes.writeUInt32BE(number, at) + 60;
    }
    this.#socket.write(bytes.subarray(0, at));
    if (how !== 0) await this.until(() => this.answerCount === answers);
  }

  async end(): Promise<void> {
    this.#socket.end(generate({ cmd: 'disconnect' }));
    await once(this.#socket, 'close');
  }

  #read(bytes: Buffer): void {
    const answers: number[] = [];
    let at = 0;
    while (at + 2 + (bytes[at + 1] ?? 0) <= bytes.length) {
      const first = bytes.readUInt8(at);
      at += 2 + bytes.readUInt8(at + 1);
      if (first >> 4 !== 3) this.answerCount += 1;
      else {
        this.numbers.push(bytes.readUInt32BE(at - 64));
        if ((first & 6) > 0) answers.push(0x40, 2, bytes.readUInt8(at - 66), bytes.readUInt8(at - 65));
      }
    }
    this.#rest = bytes.subarray(at);
    if (answers.length > 0) this.#socket.write(Buffer.from(answers));
    this.#check?.();
  }
}
