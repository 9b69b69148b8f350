package example.template;

import example.Bank;
import example.Bank.Deposited;
import io.github.walpost.spring.Outbox;
import io.github.walpost.spring.OutboxConsumerStoppedEvent;
import io.github.walpost.spring.OutboxEvent;
import io.github.walpost.spring.OutboxListener;
import io.github.walpost.spring.OutboxMessage;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.data.jpa.autoconfigure.DataJpaRepositoriesAutoConfiguration;
import org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration;
import org.springframework.context.event.EventListener;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

/** Writes and consumes events with the starter and JdbcTemplate. JPA is on the class path only for JpaExample. */
@SpringBootApplication(exclude = {HibernateJpaAutoConfiguration.class, DataJpaRepositoriesAutoConfiguration.class})
public class JdbcTemplateExample {
    @Service
    public static class Accounts implements Bank.Accounts {
        private final JdbcTemplate jdbc;
        private final Outbox outbox;

        Accounts(JdbcTemplate jdbc, Outbox outbox) {
            this.jdbc = jdbc;
            this.outbox = outbox;
        }

        @Override
        @Transactional
        public void deposit(String id, int n) {
            // The update locks the account, so its events commit in the order of their versions.
            long version = jdbc.queryForObject(
                    "update account set balance = balance + 1, version = version + 1 where id = ? returning version", Long.class, id);
            outbox.emit(OutboxEvent.of("account", id, "Deposited", new Deposited(1, n)).withVersion(version));
            if (n % 10 == 9) {
                throw new Bank.Refused();
            }
        }

        // A record without a type counts as a deposit, the bank's only event.
        @OutboxListener({"Deposited", ""})
        public void updateView(Deposited deposit, OutboxMessage event) {
            jdbc.update("""
                    insert into account_view as v (id, balance, events) values (?, ?, 1)
                    on conflict (id) do update set balance = v.balance + excluded.balance, events = v.events + 1""",
                    event.aggregateId(), deposit.amount());
        }
    }

    /** Exits when a fault stops the consumer, because nothing watches this process's health. */
    @EventListener(OutboxConsumerStoppedEvent.class)
    void exit() {
        System.exit(1);
    }

    public static void main(String[] args) {
        Bank.run(JdbcTemplateExample.class, args);
    }
}
