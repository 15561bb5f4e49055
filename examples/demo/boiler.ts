/** A simulated boiler, for the alarm of the demo. */
import { type DeviceLink, openLink } from './device-links.js';

/** Starts a boiler that is too hot for the first 45 seconds of each minute. */
export function startBoiler(url: string): Pick<DeviceLink, 'stop'> {
  const link = openLink(url, 'boiler/b1', () => undefined);
  let second = 0;
  const timer = setInterval(() => {
    const temperature = second < 45 ? 88 : 70;
    second = (second + 1) % 60;
    if (link.isConnected()) link.send('boiler/b1/report', JSON.stringify({ temperature }));
  }, 1000);
  return {
    stop: () => {
      clearInterval(timer);
      return link.stop();
    },
  };
}
