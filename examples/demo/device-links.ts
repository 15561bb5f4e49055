/** How a simulated room reaches the gateway: by lines on TCP, or by HTTP. The topics and the JSON are those of MQTT. */
import { connect, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';

/** The way of one device to the gateway. It connects again by itself. */
export interface DeviceLink {
  isConnected(): boolean;
  send(topic: string, json: string): void;
  stop(): Promise<void> | void;
}

type OnCommand = (topic: string, json: string) => void;

const retryMs = 500;

/** `device` is `product/id`. */
export function openLink(url: string, device: string, onCommand: OnCommand): DeviceLink {
  return url.startsWith('tcp:') ? openTcp(new URL(url), onCommand) : openHttp(url, device, onCommand);
}

function openTcp({ hostname, port }: URL, onCommand: OnCommand): DeviceLink {
  const dial = (): Socket => {
    const next = connect(Number(port), hostname).on('error', () => next.destroy());
    createInterface(next)
      .on('line', (line) => onCommand(line.slice(0, line.indexOf(' ')), line.slice(line.indexOf(' '))))
      .on('error', () => next.destroy());
    return next;
  };
  let socket = dial();
  const timer = setInterval(() => {
    if (socket.destroyed) socket = dial();
  }, retryMs);
  return {
    isConnected: () => socket.readyState === 'open',
    send: (topic, json) => void socket.write(`${topic} ${json}\n`),
    stop: () => {
      clearInterval(timer);
      socket.destroy();
    },
  };
}

function openHttp(url: string, device: string, onCommand: OnCommand): DeviceLink {
  let request = new AbortController();
  let isConnected = false;
  const onLost = (): Promise<void> => {
    isConnected = false;
    return pause(retryMs);
  };
  const poll = async (): Promise<void> => {
    request = new AbortController();
    const response = await fetch(`${url}/${device}/command?wait=${isConnected ? 30 : 0}`, { signal: request.signal });
    const body = await response.text();
    if (!response.ok) throw new Error(body);
    isConnected = true;
    if (response.status === 200) onCommand(response.headers.get('content-location')?.slice(1) ?? '', body);
  };
  const polling = (async () => {
    while (!request.signal.aborted) await poll().catch(onLost);
  })();
  return {
    isConnected: () => isConnected,
    send: (topic, body) => void fetch(`${url}/${topic}`, { method: 'POST', body }).catch(onLost),
    stop: () => {
      request.abort();
      return polling;
    },
  };
}
