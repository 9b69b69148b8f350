package bench;

import example.Bank.Deposited;
import io.github.walpost.spring.Outbox;
import java.util.Arrays;
import java.util.UUID;
import java.util.stream.IntStream;
import org.springframework.boot.SpringApplication;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionTemplate;
import tools.jackson.databind.json.JsonMapper;

/** Times emit and a plain insert. See packages_emit.go for the arguments after the framework, and for the output. */
public final class Writer {
    private static final String INSERT = """
            insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
            values (?, 'account', ?, 'Deposited', ?::jsonb, now())""";

    private Writer() {}

    public static void main(String[] args) {
        try (var context = SpringApplication.run(Peer.example(args[0]), "--walpost.auto-startup=false")) {
            TransactionTemplate transaction = context.getBean(TransactionTemplate.class);
            Outbox outbox = context.getBean(Outbox.class);
            JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
            JsonMapper json = new JsonMapper();
            Deposited payload = new Deposited(1, 0);
            Runnable emit = () -> outbox.emit("account", "acct-0", "Deposited", payload);
            Runnable insert = () -> jdbc.update(INSERT, UUID.randomUUID(), "acct-0", json.writeValueAsString(payload));
            for (String turn : Arrays.asList(args).subList(1, args.length)) {
                String[] parts = turn.split(",");
                Runnable write = parts[0].equals("emit") ? emit : insert;
                long began = System.nanoTime();
                for (int i = Integer.parseInt(parts[1]); i > 0; i--) {
                    transaction.executeWithoutResult(status -> IntStream.range(0, Integer.parseInt(parts[2])).forEach(n -> write.run()));
                }
                System.out.println("seconds " + (System.nanoTime() - began) / 1e9);
            }
        }
    }
}
