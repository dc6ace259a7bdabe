# The Sidekiq application of trial.py. Run as a program, it is the producer. See jobs.py.
require "sidekiq"

REDIS = {
  url: "redis://#{ENV.fetch("TRIAL_SERVICE")}/#{ENV.fetch("TRIAL_DB")}",
  sentinels: ENV.fetch("TRIAL_SENTINELS").split(",").map { |port| {host: "127.0.0.1", port: port.to_i} }
}
Redis.silence_deprecations = true
Sidekiq.configure_client { |config| config.redis = REDIS }
Sidekiq.configure_server do |config|
  config.redis = REDIS
  config.options[:poll_interval_average] = 1
end

def log(event, job)
  File.write(ENV.fetch("TRIAL_LOG"), "#{event} #{job}\n", mode: "a")
end

class TrialJob
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  # Sidekiq does not tell a job which attempt it is.
  def perform(job)
    if job.end_with?("2") && !File.read(ENV.fetch("TRIAL_LOG")).include?("failed #{job}\n")
      log("failed", job)
      raise "this job fails once"
    end
    log("finished", job)
  end
end

if $PROGRAM_NAME == __FILE__
  ENV.fetch("TRIAL_JOBS").to_i.times do |n|
    job = "sidekiq-job-#{n}"
    begin
      n % 10 == 1 ? TrialJob.perform_in(1, job) : TrialJob.perform_async(job)
      log("acknowledged", job)
    rescue Redis::BaseError => e
      warn e.message
      sleep 0.2
    end
    sleep 0.05
  end
end
