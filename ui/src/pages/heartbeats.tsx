/* The card of the Status page that lists the configured heartbeats. It is absent if there are none. */
import { useTocsinApi } from "../api";
import { Loaded, Time } from "../parts";
import { ALL_STATES, labelsLink } from "../router";
import { formatExactDuration } from "../time";

interface Heartbeat {
  name: string;
  state: "ok" | "waiting" | "missed";
  timeoutSeconds: number;
  lastReceivedAt?: string;
}

export function Heartbeats() {
  const live = useTocsinApi<Heartbeat[]>("heartbeats");
  if (!live.data?.length && !live.error) return null;
  return (
    <section class="card">
      <h1>Heartbeats</h1>
      <Loaded live={live}>
        {(data) => (
          <div class="scroll" tabIndex={0}>
            <table class="heartbeats">
              <thead>
                <tr>
                  <th>name</th>
                  <th>state</th>
                  <th>last received</th>
                  <th>timeout</th>
                </tr>
              </thead>
              <tbody>
                {data.map((heartbeat) => (
                  <tr key={heartbeat.name}>
                    <td>{heartbeat.name}</td>
                    <td>
                      {heartbeat.state === "missed" ? (
                        <a
                          class="trouble"
                          href={
                            labelsLink("alerts", {
                              alertname: "HeartbeatMissed",
                              heartbeat: heartbeat.name,
                            }) + ALL_STATES
                          }
                        >
                          missed
                        </a>
                      ) : (
                        <span class={heartbeat.state === "ok" ? "health up" : "dim"}>
                          {heartbeat.state}
                        </span>
                      )}
                    </td>
                    <td>
                      {heartbeat.lastReceivedAt ? (
                        <Time at={heartbeat.lastReceivedAt} ago />
                      ) : (
                        "never"
                      )}
                    </td>
                    <td>{formatExactDuration(heartbeat.timeoutSeconds * 1000)}</td>
                  </tr>
                ))}
              </tbody>
            </table>
          </div>
        )}
      </Loaded>
    </section>
  );
}
