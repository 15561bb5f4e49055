// The devices of "scalebus dev", which registers them as sim-1, sim-2 and so on. Delete this file to run without them.
// Add an item for each further product. Without a behavior, its devices report values that fit its model.
export default [{ product: 'boiler', count: 5, every: '1s', behavior: createBoiler }];

function createBoiler(id) {
  // The thermostat of sim-1 is broken, so it gets too hot.
  const hottest = id === 'sim-1' ? 100 : 55 + Math.random() * 15;
  let temperature = 60;
  let burning = true;
  return {
    measure(elapsedMs) {
      const target = burning ? hottest : 20;
      temperature += (target - temperature) * (1 - Math.exp(-elapsedMs / 6000)) + Math.random() - 0.5;
      return { temperature: Math.round(temperature * 10) / 10, burning };
    },
    command(name, input) {
      if (name !== 'burner') throw new Error(`simulation.mjs has no command ${name}`);
      burning = input.on;
      return burning;
    },
  };
}
