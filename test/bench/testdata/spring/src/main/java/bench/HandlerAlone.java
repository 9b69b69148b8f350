package bench;

import example.Bank.Deposited;
import example.jpa.JpaExample;
import example.template.JdbcTemplateExample;
import io.github.walpost.spring.OutboxMessage;
import java.util.UUID;
import java.util.function.BiConsumer;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.springframework.boot.SpringApplication;
import org.springframework.transaction.support.TransactionTemplate;

/** Calls an example's handler in one transaction for each event, without Kafka or walpost. The arguments are jdbc or jpa, EVENTS and ACCOUNTS. */
public final class HandlerAlone {
    private HandlerAlone() {}

    public static void main(String[] args) {
        boolean jpa = args[0].equals("jpa");
        int events = Integer.parseInt(args[1]);
        int accounts = Integer.parseInt(args[2]);
        try (var context = SpringApplication.run(jpa ? JpaExample.class : JdbcTemplateExample.class, "--walpost.auto-startup=false")) {
            BiConsumer<Deposited, OutboxMessage> handler = jpa
                    ? context.getBean(JpaExample.Accounts.class)::updateView
                    : context.getBean(JdbcTemplateExample.Accounts.class)::updateView;
            TransactionTemplate transaction = context.getBean(TransactionTemplate.class);
            for (int n = 0; n < events; n++) {
                Deposited deposit = new Deposited(1, n);
                OutboxMessage event = new OutboxMessage(
                        new UUID(0, n), "account", "acct-" + n % accounts, "Deposited", null, null, 1, null, null, "", new RecordHeaders());
                transaction.executeWithoutResult(status -> handler.accept(deposit, event));
            }
        }
    }
}
