// Times, numbers, addresses of pages, and command lines.

let clockOffset = 0;

// Countdowns use the manager's clock, since the browser's may be wrong.
export function setClock(managerMs) {
  clockOffset = managerMs - Date.now();
}

export const now = () => Date.now() + clockOffset;

export function span(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 60) return `${seconds}s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)}m ${seconds % 60}s`;
  if (seconds < 86400) return `${Math.floor(seconds / 3600)}h ${Math.floor(seconds / 60) % 60}m`;
  return `${Math.floor(seconds / 86400)}d ${Math.floor(seconds / 3600) % 24}h`;
}

// A configured duration: "10m" instead of "10m 0s".
export const period = (ms) => span(ms).replace(/ 0\w$/, "");

export const age = (ms) => span(now() - ms).split(" ")[0];

const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
const DATE = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" });
const NUMBER = new Intl.NumberFormat("en");

export const date = (ms) => DATE.format(ms);
export const clock = (ms) => (Math.abs(now() - ms) < 86400_000 ? TIME : DATE).format(ms);
export const number = (value) => NUMBER.format(value);
export const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

export function bytes(count) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, count)) / 10));
  return `${(count / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

// "RollingBack" becomes "Rolling back".
export const words = (code) => code.replace(/(?<=[a-z])[A-Z]/g, (it) => ` ${it.toLowerCase()}`);

// A template tag that encodes its values as path segments.
export const path = (parts, ...values) => String.raw({ raw: parts }, ...values.map(encodeURIComponent));

export function query(values) {
  const text = new URLSearchParams(Object.entries(values).filter(([, it]) => it !== undefined && it !== "")).toString();
  return text && `?${text}`;
}

// The page of KIND/NAME.
export function pageOf(object) {
  const [kind, ...rest] = object.split("/");
  return kind === "group" ? path`#/groups/${rest.join("/")}` : path`#/objects/${kind}/${rest.join("/")}`;
}

// A command line that is safe to paste into a shell.
export function command(...args) {
  const quoted = (it) => (/^[\w./:=@-]+$/.test(it) ? it : `'${it.replaceAll("'", "'\\''")}'`);
  return ["infrakit", ...args.map(String).map(quoted)].join(" ");
}
