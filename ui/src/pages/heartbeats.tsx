/* The card of the Status page that lists the configured heartbeats. It is absent if there are none. */
import { useOwn } from "../api";
import { Time } from "../parts";
import { ALL_STATES, labelsLink } from "../router";
import { span } from "../time";

interface Heartbeat {
  name: string;
  state: "ok" | "waiting" | "missed";
  timeoutSeconds: number;
  lastReceivedAt?: string;
}

export function Heartbeats() {
  const { data } = useOwn<Heartbeat[]>("heartbeats");
  if (!data?.length) return null;
  return (
    <section class="card">
      <h2>Heartbeats</h2>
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
            {data.map((h) => (
              <tr key={h.name}>
                <td>{h.name}</td>
                <td>
                  {h.state === "missed" ? (
                    <a
                      class="trouble"
                      href={
                        labelsLink("alerts", { alertname: "HeartbeatMissed", heartbeat: h.name }) +
                        ALL_STATES
                      }
                    >
                      missed
                    </a>
                  ) : (
                    h.state
                  )}
                </td>
                <td>{h.lastReceivedAt ? <Time at={h.lastReceivedAt} ago /> : "never"}</td>
                <td>{span(h.timeoutSeconds * 1000)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </section>
  );
}
