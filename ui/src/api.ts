/* The HTTP client, and the hooks that load and refresh data. All requests to the server go
 * through this file. URLs are relative to the page, so any route prefix works without
 * configuration. */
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

/* The request timeout, which detects a server that no longer responds. Queries are exempt,
 * because the server limits their duration. */
const PATIENCE_MS = 15_000;

async function fetchWithTimeout(
  path: string,
  options: RequestInit,
  patient = false,
): Promise<Response> {
  const abort = new AbortController();
  const stop = () => abort.abort();
  const timer = patient ? 0 : setTimeout(stop, PATIENCE_MS);
  options.signal?.addEventListener("abort", stop);
  try {
    const response = await fetch(path, { ...options, signal: abort.signal });
    setClock(Date.parse(response.headers.get("Date") ?? ""));
    return response;
  } catch (e) {
    throw options.signal?.aborted ? e : new ApiError(0, "the server is not responding");
  } finally {
    clearTimeout(timer);
    options.signal?.removeEventListener("abort", stop);
  }
}

async function read(response: Response): Promise<unknown> {
  const text = await response.text();
  let body: unknown = text;
  try {
    body = JSON.parse(text);
  } catch {
    if (response.ok && text)
      throw new ApiError(401, "unexpected response: reload the page to log in again");
  }
  if (response.ok) return body;
  const o = (typeof body === "object" && body) as { error?: string; message?: string } | false;
  const words = o ? (o.error ?? o.message ?? text) : typeof body === "string" ? body : text;
  throw new ApiError(
    response.status,
    words
      .replace(/<[^>]*>/g, " ")
      .trim()
      .slice(0, 500) || response.statusText,
  );
}

/* The most recent responses that had an ETag, oldest first. They are cached here because the API
 * forbids the browser to cache them. */
const tagged = new Map<string, { tag: string; body: unknown }>();
const TAGGED_MAX = 12;

export async function get<T>(path: string, signal?: AbortSignal): Promise<T> {
  const old = tagged.get(path);
  const response = await fetchWithTimeout(path, {
    signal,
    headers: { Accept: "application/json", ...(old && { "If-None-Match": old.tag }) },
  });
  const body = old && response.status === 304 ? old.body : await read(response),
    tag = response.headers.get("ETag");
  tagged.delete(path);
  if (tag) tagged.set(path, { tag, body });
  if (tagged.size > TAGGED_MAX) tagged.delete(tagged.keys().next().value!);
  return body as T;
}

export const isStarting = async (signal: AbortSignal) =>
  (await fetchWithTimeout("-/ready", { signal })).status === 503;

/* The response envelope of the Prometheus API. */
export interface ApiResponse<T> {
  data: T;
  warnings?: string[];
  infos?: string[];
}
export function get1<T>(path: string, signal?: AbortSignal): Promise<ApiResponse<T>> {
  return get<ApiResponse<T>>("api/v1/" + path, signal);
}
export async function post1<T>(
  path: string,
  params: Record<string, string>,
  signal?: AbortSignal,
): Promise<ApiResponse<T>> {
  return (await read(
    await fetchWithTimeout(
      "api/v1/" + path,
      { method: "POST", body: new URLSearchParams(params), signal },
      true,
    ),
  ).finally(() => signal?.throwIfAborted())) as ApiResponse<T>;
}

export async function send<T>(
  method: "POST" | "DELETE",
  path: string,
  body?: unknown,
  signal?: AbortSignal,
): Promise<T> {
  const headers = body === undefined ? undefined : { "Content-Type": "application/json" };
  return (await read(
    await fetchWithTimeout(path, {
      method,
      headers,
      signal,
      body: body === undefined ? undefined : JSON.stringify(body),
    }),
  )) as T;
}

export interface Live<T> {
  data: T | undefined;
  error: Error | undefined; // set if the last request failed; data is then stale
  at: number; // when data was received, in Unix milliseconds
  again: () => void;
}

const REFRESH_MS = 10_000;

/* Loads data and refreshes it every `every` milliseconds while the tab is visible. It also
 * reloads when `mark` changes or the tab becomes visible again. The previous data is kept during
 * a refresh and after a failed one. */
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
    const refresh = async () => {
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
      else void refresh();
    };
    const back = () => {
      if (!timer || every > REFRESH_MS) return;
      clearTimeout(timer);
      wait();
    };
    document.addEventListener("visibilitychange", back);
    void refresh();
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

/* Calls useLive() for a path below api/v2/tocsin/. */
export const useOwn = <T>(path: string | null, every?: number, mark?: string) =>
  useLive(
    path ? (signal) => get<T>("api/v2/tocsin/" + path, signal) : null,
    path ?? "",
    every,
    mark,
  );

/* Returns a function that runs a modifying request, and the last error message. Calls are
 * ignored while a request is in flight, so a double click has no effect. */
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
