# Deposits into an account that the session has loaded before, while another one deposits, too.
import sqlalchemy_example as example

with example.Session(example.engine) as session:
    account = session.get(example.Account, "acct-0")  # the session forgets what nobody holds
    with example.Session(example.engine) as other:
        example.deposit(other, "acct-0", 0)
        other.commit()
    example.deposit(session, "acct-0", 7)
    example.deposit(session, "acct-0", 14)
    session.commit()
