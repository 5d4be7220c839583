// The client of the JSON API.

// Three heartbeats of a stream.
const SILENCE_TIMEOUT_MS = 6000;
const RECONNECT_MS = 1000;
const RELOAD_INTERVAL_MS = 400;

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

// Throws the API's error with its `status`, which is 0 if the manager did not respond.
async function send(path, options) {
  let response;
  try {
    response = await fetch(`/v1${path}`, { ...options, headers: { "X-Infrakit-CSRF": "1", ...options.headers } });
  } catch {
    throw { status: 0, message: "the manager does not respond" };
  }
  if (response.ok) return response;
  const error = await response.json().catch(() => ({ message: `the server replied with status ${response.status}` }));
  if (response.status === 401) dispatchEvent(new CustomEvent("unauthenticated", { detail: error }));
  throw { ...error, status: response.status };
}

export async function call(method, path, body, headers) {
  return (await send(path, { method, headers, body: body && JSON.stringify(body) })).json();
}

export const get = (path) => call("GET", path);

// Follows a stream until `signal` aborts, and reconnects when it breaks. It keeps `state.value` and `state.error` current, sets
// `state.interrupted` to "leaderless" or "lost" while the value is stale, and calls `changed` after each change.
export function watch(path, signal, changed, state = {}) {
  const set = (values) => {
    if (signal.aborted) return;
    Object.assign(state, values);
    changed();
  };
  const receive = (name, data) => {
    if (name === "unavailable") set({ interrupted: "leaderless" });
    else if (name === "failure") set({ error: data, value: undefined });
    else set({ value: data, error: undefined, interrupted: undefined });
  };
  (async () => {
    while (!signal.aborted) {
      try {
        await read(path, signal, receive);
      } catch (error) {
        const isRefused = error.status >= 400 && error.status < 500;
        set(isRefused ? { error, value: undefined, interrupted: undefined } : { interrupted: "lost" });
        if (isRefused) await sleep(2 * RECONNECT_MS);
      }
      await sleep(RECONNECT_MS);
    }
  })();
  return state;
}

// EventSource hides status codes and heartbeats, so it could not tell a frozen manager from an idle cluster.
async function read(path, signal, receive) {
  const silence = new AbortController();
  let timer = setTimeout(() => silence.abort(), 2 * SILENCE_TIMEOUT_MS);
  try {
    const response = await send(path, { signal: AbortSignal.any([signal, silence.signal]) });
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = "", chunk; !(chunk = await reader.read()).done; ) {
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), SILENCE_TIMEOUT_MS);
      const frames = (rest + chunk.value).split("\n\n");
      rest = frames.pop();
      for (const lines of frames.map((it) => it.split("\n"))) {
        const field = (name) => lines.find((it) => it.startsWith(`${name}: `))?.slice(name.length + 2);
        if (field("data")) receive(field("event"), JSON.parse(field("data")));
      }
    }
  } finally {
    clearTimeout(timer);
  }
}

// Holds the result of `load` as `value` or `error`. `refresh(version)` loads it again if the version differs from the last one.
// Loads never overlap, and one that failed for lack of a manager is repeated.
export function resource(load, signal, changed) {
  let wanted, loaded = Symbol("nothing"), isLoading = false;
  const state = {
    async refresh(version) {
      wanted = version;
      if (isLoading) return;
      isLoading = true;
      while (wanted !== loaded && !signal.aborted) {
        const loading = wanted;
        try {
          Object.assign(state, { value: await load(state.value), error: undefined });
          loaded = loading;
        } catch (error) {
          state.error = error;
          if (error.status >= 400 && error.status < 500) [loaded, state.value] = [loading, undefined];
          else await sleep(RECONNECT_MS);
        }
        if (!signal.aborted) changed();
        await sleep(RELOAD_INTERVAL_MS);
      }
      isLoading = false;
    },
  };
  return state;
}
