/* The only one that talks to the server. Addresses are relative to the page's, so that any prefix works unconfigured. */
import { useEffect, useRef, useState } from "preact/hooks";
import { now, setClock } from "./time";

export class ApiError extends Error {
  constructor(
    readonly status: number,
    text: string,
  ) {
    super(text);
  }
}

/* A machine that has died does not refuse, it says nothing. Queries may take as long as the server lets them. */
const PATIENCE_MS = 15_000;

async function ask(path: string, options: RequestInit, patient = false): Promise<Response> {
  const abort = new AbortController();
  const stop = () => abort.abort();
  const timer = patient ? 0 : setTimeout(stop, PATIENCE_MS);
  options.signal?.addEventListener("abort", stop);
  try {
    const answer = await fetch(path, { ...options, signal: abort.signal });
    setClock(Date.parse(answer.headers.get("Date") ?? ""));
    return answer;
  } catch (e) {
    throw options.signal?.aborted ? e : new ApiError(0, "the server does not answer");
  } finally {
    clearTimeout(timer);
    options.signal?.removeEventListener("abort", stop);
  }
}

async function read(answer: Response): Promise<unknown> {
  const text = await answer.text();
  let body: unknown = text;
  try {
    body = JSON.parse(text);
  } catch {
    if (answer.ok && text)
      throw new ApiError(
        401,
        "something else answered in place of the server: reload the page to log in again",
      );
  }
  if (answer.ok) return body;
  const o = (typeof body === "object" && body) as { error?: string; message?: string } | false;
  const words = o ? (o.error ?? o.message ?? text) : typeof body === "string" ? body : text;
  throw new ApiError(
    answer.status,
    words
      .replace(/<[^>]*>/g, " ")
      .trim()
      .slice(0, 500) || answer.statusText,
  );
}

/* The last answers that had an ETag, oldest first. The API forbids the browser to keep them. */
const tagged = new Map<string, { tag: string; body: unknown }>();
const TAGGED_MAX = 12;

export async function get<T>(path: string, signal?: AbortSignal): Promise<T> {
  const old = tagged.get(path);
  const answer = await ask(path, {
    signal,
    headers: { Accept: "application/json", ...(old && { "If-None-Match": old.tag }) },
  });
  const body = old && answer.status === 304 ? old.body : await read(answer),
    tag = answer.headers.get("ETag");
  tagged.delete(path);
  if (tag) tagged.set(path, { tag, body });
  if (tagged.size > TAGGED_MAX) tagged.delete(tagged.keys().next().value!);
  return body as T;
}

export const isStarting = async (signal: AbortSignal) =>
  (await ask("-/ready", { signal })).status === 503;

/* Prometheus's envelope: data, and what it warns about. */
export interface Answer<T> {
  data: T;
  warnings?: string[];
  infos?: string[];
}
export function get1<T>(path: string, signal?: AbortSignal): Promise<Answer<T>> {
  return get<Answer<T>>("api/v1/" + path, signal);
}
export async function post1<T>(
  path: string,
  params: Record<string, string>,
  signal?: AbortSignal,
): Promise<Answer<T>> {
  return (await read(
    await ask(
      "api/v1/" + path,
      { method: "POST", body: new URLSearchParams(params), signal },
      true,
    ),
  ).finally(() => signal?.throwIfAborted())) as Answer<T>;
}

export async function send<T>(
  method: "POST" | "DELETE",
  path: string,
  body?: unknown,
  signal?: AbortSignal,
): Promise<T> {
  const headers = body === undefined ? undefined : { "Content-Type": "application/json" };
  return (await read(
    await ask(path, {
      method,
      headers,
      signal,
      body: body === undefined ? undefined : JSON.stringify(body),
    }),
  )) as T;
}

export interface Live<T> {
  data: T | undefined;
  error: Error | undefined; // of the last try; data is then of an earlier one
  at: number; // when data came
  again: () => void;
}

const REFRESH_MS = 10_000;

/* Loads, and loads again every ten seconds while somebody can see it, and at once when `mark` changes or the tab is back. What was
 * shown stays until the answer is there, and when a refresh fails. */
export function useLive<T>(
  load: ((signal: AbortSignal) => Promise<T>) | null,
  key: string,
  every = REFRESH_MS,
  mark = "",
): Live<T> {
  const [state, set] = useState<{ key: string; data?: T; error?: Error; at: number }>({
    key,
    at: 0,
  });
  const [turn, next] = useState(0);
  const loader = useRef(load);
  loader.current = load;
  useEffect(() => {
    if (!loader.current) return;
    const abort = new AbortController();
    let timer = 0;
    const ask = async () => {
      timer = 0;
      try {
        const data = await loader.current!(abort.signal);
        if (!abort.signal.aborted) set({ key, data, at: now() });
      } catch (e) {
        if (!abort.signal.aborted)
          set((s) => ({ ...(s.key === key ? s : { key, at: 0 }), error: e as Error }));
      }
      if (every && !abort.signal.aborted) timer = window.setTimeout(wait, every);
    };
    const wait = () => {
      const busy =
        document.hidden ||
        !!document.getSelection()?.toString() ||
        !!document.querySelector("dialog[open], nav.open");
      if (busy) timer = window.setTimeout(wait, 1000);
      else void ask();
    };
    const back = () => {
      if (!timer || every > REFRESH_MS) return;
      clearTimeout(timer);
      wait();
    };
    document.addEventListener("visibilitychange", back);
    void ask();
    return () => {
      document.removeEventListener("visibilitychange", back);
      abort.abort();
      clearTimeout(timer);
    };
  }, [key, turn, every, mark]);
  const mine = state.key === key;
  return {
    data: mine ? state.data : undefined,
    error: mine ? state.error : undefined,
    at: state.at,
    again: () => next((n) => n + 1),
  };
}

/* The same of one address below api/v2/tocsin/. */
export const useOwn = <T>(path: string | null, every?: number, mark?: string) =>
  useLive(
    path ? (signal) => get<T>("api/v2/tocsin/" + path, signal) : null,
    path ?? "",
    every,
    mark,
  );

/* A change: one at a time, however often the button is hit, and its error kept for showing. */
export function useChange(
  done: () => void = () => undefined,
): [(work: () => Promise<unknown>) => void, string] {
  const [error, fail] = useState("");
  const busy = useRef(false);
  const change = (work: () => Promise<unknown>) => {
    if (busy.current) return;
    busy.current = true;
    work()
      .then(
        () => fail(""),
        (e: Error) => fail(e.message),
      )
      .finally(() => {
        busy.current = false;
        done();
      });
  };
  return [change, error];
}
