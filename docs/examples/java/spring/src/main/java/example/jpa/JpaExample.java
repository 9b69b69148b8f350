package example.jpa;

import example.Bank;
import example.Bank.Deposited;
import io.github.walpost.spring.Outbox;
import io.github.walpost.spring.OutboxConsumerStoppedEvent;
import io.github.walpost.spring.OutboxEvent;
import io.github.walpost.spring.OutboxListener;
import io.github.walpost.spring.OutboxMessage;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.Id;
import jakarta.persistence.LockModeType;
import jakarta.persistence.Table;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.event.EventListener;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

/** Writes and consumes events with the starter and JPA. */
@SpringBootApplication
public class JpaExample {
    @Entity
    @Table(name = "account")
    public static class Account {
        @Id
        private String id;
        private long balance;
        private long version; // counts the account's events, which @Version would not
    }

    @Entity
    @Table(name = "account_view")
    public static class AccountView {
        @Id
        private String id;
        private long balance;
        private long events;
    }

    @Service
    public static class Accounts implements Bank.Accounts {
        private final EntityManager entities;
        private final Outbox outbox;

        Accounts(EntityManager entities, Outbox outbox) {
            this.entities = entities;
            this.outbox = outbox;
        }

        @Override
        @Transactional
        public void deposit(String id, int n) {
            // refresh locks the account and reads it again, since an entity that was loaded before keeps its old version.
            // It also discards unsent changes, so flush goes first.
            Account account = entities.find(Account.class, id);
            entities.flush();
            entities.refresh(account, LockModeType.PESSIMISTIC_WRITE);
            account.balance++;
            account.version++;
            outbox.emit(OutboxEvent.of("account", id, "Deposited", new Deposited(1, n)).withVersion(account.version));
            if (n % 10 == 9) {
                throw new Bank.Refused();
            }
        }

        // A record without a type counts as a deposit, the bank's only event.
        @OutboxListener({"Deposited", ""})
        public void updateView(Deposited deposit, OutboxMessage event) {
            AccountView view = entities.find(AccountView.class, event.aggregateId());
            if (view == null) {
                view = new AccountView();
                view.id = event.aggregateId();
            }
            view.balance += deposit.amount();
            view.events++;
            entities.persist(view);
        }
    }

    /** Exits when a fault stops the consumer, because nothing watches this process's health. */
    @EventListener(OutboxConsumerStoppedEvent.class)
    void exit() {
        System.exit(1);
    }

    public static void main(String[] args) {
        Bank.run(JpaExample.class, args);
    }
}
